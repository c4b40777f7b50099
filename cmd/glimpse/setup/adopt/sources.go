package adopt

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

const (
	glanceFolder = "/etc/glance"
	apiFile      = "glance-api.conf"
)

// Sources contains the settings of a Glance. The embedded settings are those that Convert uses.
type Sources struct {
	*osloconfig.Settings
	variables []osloconfig.Name

	// otherStart has the settings after the other kind of start, with or without options. nil: they are unreadable.
	otherStart *osloconfig.Settings
	// isStartUnknown is true for a single file, which Glance may get as an option or find by itself.
	isStartUnknown bool

	scrubber    *osloconfig.Settings
	scrubberErr error
}

// Read finds the settings of a Glance that has these --config-file and --config-dir options. A single file stands for
// a start without options, in which the folders beside the file win.
func Read(files, dirs, environ []string) (s Sources, err error) {
	s.isStartUnknown = len(files) <= 1 && len(dirs) == 0
	if len(files) == 0 {
		files = findDefaultFiles(dirs, environ)
	}
	var folders, moreFiles []string
	dirNames := []string{"glance.conf.d", apiFile + ".d"}
	for _, file := range files {
		folders = append(folders, filepath.Dir(file))
	}
	if slices.Contains(folders, glanceFolder) {
		folders = append(folders, "/etc")
	}
	if i := slices.IndexFunc(files, func(f string) bool { return filepath.Base(f) == apiFile }); i >= 0 {
		folders = slices.Insert(folders, 0, folders[i])
		moreFiles = findFirst(folders, "glance.conf", "glance-image-import.conf")
	} else if s.isStartUnknown {
		dirNames[1] = strings.TrimSuffix(filepath.Base(files[0]), ".conf") + ".conf.d"
	}
	defaultDirs := findFirst(folders, slices.Compact(dirNames)...)

	read := func(hasOptions bool) (*osloconfig.Settings, error) {
		switch {
		case !hasOptions:
			return osloconfig.Read(slices.Concat(moreFiles, files), slices.Concat(defaultDirs, dirs))
		case len(dirs) > 0:
			return osloconfig.Read(files, dirs)
		}
		first, err := osloconfig.ListFiles(defaultDirs) // the library reads its defaults before all options
		if err != nil {
			return nil, err
		}
		return osloconfig.Read(append(first, files...), nil)
	}
	if s.Settings, err = read(!s.isStartUnknown); err != nil {
		return s, err
	}
	s.variables = s.UseEnvironment(environ)
	if other, err := read(s.isStartUnknown); err == nil { // Glance can't start with broken files either
		s.otherStart = other
		other.UseEnvironment(environ)
	}
	folders = append(folders, dirs...)
	s.scrubber, s.scrubberErr = osloconfig.Read(findAll(folders, "glance.conf", "glance-scrubber.conf"),
		findAll(folders, "glance.conf.d", "glance-scrubber.conf.d"))
	return s, nil
}

// findDefaultFiles returns the files that Glance reads without the option --config-file.
func findDefaultFiles(dirs, environ []string) []string {
	folder := glanceFolder
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, "OS_GLANCE_CONFIG_DIR="); ok {
			folder = cmp.Or(strings.TrimSpace(value), folder)
		}
	}
	if len(dirs) == 0 {
		return []string{filepath.Join(folder, apiFile)}
	}
	// The folders can be copies from another machine. The files of this machine then belong to another Glance.
	if len(findAll(dirs, apiFile)) > 0 {
		return nil
	}
	if beside := findAll([]string{filepath.Join(dirs[0], "..")}, "glance.conf", apiFile); len(beside) > 0 {
		return beside
	}
	return findAll([]string{folder}, "glance.conf", apiFile)
}

// findAll returns the paths with these names in the folders. A path that can't be examined may exist, so it counts.
func findAll(folders []string, names ...string) (paths []string) {
	for _, name := range names {
		for _, folder := range folders {
			path := filepath.Join(folder, name)
			if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) && !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// findFirst returns only the first path for each name, as oslo.config does.
func findFirst(folders []string, names ...string) (paths []string) {
	for _, name := range names {
		if all := findAll(folders, name); len(all) > 0 {
			paths = append(paths, all[0])
		}
	}
	return paths
}

// reportStart reports the values that depend on the command line and the environment of Glance.
func (c *converter) reportStart() {
	for _, n := range c.variables {
		c.Report.add(Check, n, "this command has the variable "+n.Variable()+
			", and variables win over files: unset the variable if Glance runs without it")
	}
	if c.otherStart == nil {
		return
	}
	other := "without options"
	if c.isStartUnknown {
		other = "with --config-file"
	}
	for _, d := range c.Compare(c.otherStart) {
		c.Report.add(Check, d.Name, "the value depends on how Glance is started. This command has read "+
			nameSource(d.File)+". A start "+other+" can use "+nameSource(d.OtherFile))
	}
}

func nameSource(file string) string {
	if file == "" {
		return "the default"
	}
	return filepath.Base(file)
}
