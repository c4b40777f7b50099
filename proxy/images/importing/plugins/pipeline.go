package plugins

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"

	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"
)

// The names of the plugins in the configuration.
const (
	Conversion     = "image_conversion"
	decompression  = "image_decompression"
	injectMetadata = "inject_image_metadata"
	noOp           = "no_op" // Glance's plugin for tests
)

// Config configures a Pipeline.
type Config struct {
	// steps that change an imported image, in the order of your list. copy-image runs none
	Plugins []string `yaml:"plugins" oneof:"image_decompression|image_conversion|inject_image_metadata|no_op"`
	// folder for the files of image_conversion; each conversion needs the space of the image twice
	WorkDir   string `yaml:"work_dir" default:"import" is:"data"`
	ConvertTo string `yaml:"convert_to" default:"raw" oneof:"raw|qcow2|vmdk"` // the format that image_conversion writes
	// properties that inject_image_metadata sets, such as {hw_qemu_guest_agent: "yes"}
	Inject map[string]string `yaml:"inject" rare:"true"`
	// inject_image_metadata skips the imports of users with one of these roles
	InjectIgnoreRoles []string `yaml:"inject_ignore_roles" default:"[admin]" rare:"true"`

	SizeLimit int64 `yaml:"-"` // largest image in bytes, before and after each plugin
	// IgnoredGPTChecks are safety checks that a disk with a partition table may fail.
	IgnoredGPTChecks []string     `yaml:"-"`
	Log              *slog.Logger `yaml:"-"` // nil: no log
}

// Data is an image on its way to the upload.
type Data struct {
	Body  io.ReadCloser
	Size  int64       // bytes; -1: unknown
	Name  string      // of the file, without a folder; "": unknown
	Image image.Image // plugins may change DiskFormat, ContainerFormat and Properties
	// Expected is the hash that Body must have; "": any. A plugin that changes the data compares it, and clears this field.
	Expected image.FileHash
	// IsOtherFile is true if an earlier pass over the same file has ended with ErrOtherFile.
	IsOtherFile bool
	// IsMisnamed is true if Judge has found an archive, or a disk of another format.
	IsMisnamed bool
	// MustBeWhole asks the upload to refuse a file that holds only a part of its disk.
	MustBeWhole bool
}

// Pipeline runs the plugins. Several goroutines may use it.
type Pipeline struct {
	config   Config
	plugins  []plugin
	hasSpace func(dir string) bool
	folder   *gate.Gate // of WorkDir
}

// plugin changes the data. It takes ownership of d.Body, also on errors.
type plugin func(ctx context.Context, d Data, roles []string) (Data, error)

// Check returns an error if the configuration is wrong or a program is missing. It changes nothing.
func Check(c Config) error {
	for _, name := range c.Plugins {
		switch name {
		case injectMetadata, decompression, noOp:
		case Conversion:
			if qemuFormats[c.ConvertTo] == "" {
				return fmt.Errorf("%s: can't convert to %q", name, c.ConvertTo)
			}
			if err := findPrograms(); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		default:
			return fmt.Errorf("unknown plugin %q", name)
		}
	}
	return nil
}

// New returns a Pipeline. image_conversion needs the programs qemu-img and prlimit.
func New(c Config) (*Pipeline, error) {
	if err := Check(c); err != nil {
		return nil, err
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	p := &Pipeline{config: c, hasSpace: hasSpace, folder: newWorkGate(c.WorkDir, workTimeout)}
	for _, name := range c.Plugins {
		switch name {
		case injectMetadata:
			p.plugins = append(p.plugins, p.inject)
		case decompression:
			p.plugins = append(p.plugins, p.decompress)
		case Conversion:
			if err := prepareConversion(c.WorkDir); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			p.plugins = append(p.plugins, p.convert)
		}
	}
	return p, nil
}

// IsEmpty reports whether Apply changes nothing.
func (p *Pipeline) IsEmpty() bool { return len(p.plugins) == 0 }

// NeedsData reports whether a plugin reads or changes the data. If not, Apply accepts a nil Body.
func (p *Pipeline) NeedsData() bool {
	return slices.Contains(p.config.Plugins, decompression) || slices.Contains(p.config.Plugins, Conversion)
}

// Apply runs all plugins for a user with these roles. It takes over d.Body, also after an error. The caller closes
// the new Body.
func (p *Pipeline) Apply(ctx context.Context, d Data, roles []string) (Data, error) {
	d.Image = d.Image.Clone()
	for _, run := range p.plugins {
		var err error
		if d, err = run(ctx, d, roles); err != nil {
			return Data{}, err
		}
	}
	return d, nil
}

// inject adds the configured properties.
func (p *Pipeline) inject(_ context.Context, d Data, roles []string) (Data, error) {
	if slices.ContainsFunc(roles, func(r string) bool { return slices.Contains(p.config.InjectIgnoreRoles, r) }) {
		return d, nil
	}
	if d.Image.Properties == nil {
		d.Image.Properties = map[string]string{}
	}
	maps.Copy(d.Image.Properties, p.config.Inject)
	return d, nil
}
