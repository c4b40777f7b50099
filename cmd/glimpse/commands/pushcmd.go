package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"glimpse/cmd/glimpse/client/checksums"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/registry/image"

	"github.com/alecthomas/kong"
	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"
)

type pushCmd struct {
	apiFlags
	File            string            `arg:"" optional:"" help:"File to upload, or - for standard input."`
	From            string            `placeholder:"URL" help:"Take the file from this URL. The service downloads it, unless this machine must detect, unpack or verify it."`
	Checksum        string            `placeholder:"HASH" xor:"checksum" help:"SHA-256 or SHA-512 that the file must have, before it is unpacked."`
	Checksums       string            `placeholder:"URL-OR-FILE" xor:"checksum" help:"The vendor's list with this hash, such as SHA256SUMS."`
	Keyring         []string          `sep:"none" placeholder:"FILE" help:"File or https URL with OpenPGP keys, one of which must have signed the list. Repeat the flag for several files."`
	IfChanged       bool              `help:"If an image of your project has the same name and was made from the same file, update its attributes and create none."`
	HideOthers      bool              `help:"Replace the other images of your project with this name: take their access, and hide them when this image is complete."`
	DryRun          bool              `help:"Check the file and print what would happen, but change nothing."`
	JSON            bool              `name:"json" help:"Print JSON instead of the id: the id, and whether the image is new, changed, unchanged or withdrawn."`
	Name            string            `placeholder:"NAME" help:"Name of the image (default: the name of the file)."`
	ID              string            `name:"id" placeholder:"ID" help:"Id of the image (default: a new one)."`
	DiskFormat      string            `placeholder:"FORMAT" help:"Disk format (default: detected from the file, after an archive with one disk was unpacked)."`
	ContainerFormat string            `default:"bare" help:"Container format. With this flag or --disk-format, the file is sent as it is."`
	Visibility      string            `placeholder:"VISIBILITY" help:"Visibility: private, shared, community or public (default: shared; with --hide-others, that of the replaced image)."`
	Member          []string          `sep:"none" placeholder:"PROJECT-ID" help:"Share a new image with this project. Repeat the flag for several projects."`
	Property        map[string]string `short:"p" mapsep:"none" help:"Image property. Repeat the flag for several properties." placeholder:"NAME=VALUE"`
	Tag             []string          `sep:"none" help:"Image tag. Repeat the flag for several tags."`
	MinDisk         int               `help:"Minimum disk size of a server, in GB."`
	MinRAM          int               `name:"min-ram" help:"Minimum memory of a server, in MB."`
	Store           string            `placeholder:"NAME" xor:"store" help:"Target store (default: the default store of the service)."`
	To              []string          `placeholder:"STORE" xor:"store" help:"Store the image in several stores, separated by commas."`
	Streams         int               `default:"1" help:"Number of parallel connections. More than 1 helps if the network limits the rate of a connection."`
	Stall           time.Duration     `default:"1m" help:"Cancel the upload if no data is sent for this time."`

	namesContainer bool // the container format has a default, so its value does not show this
}

// Validate checks the combination of the flags.
func (c *pushCmd) Validate(k *kong.Context) error {
	switch {
	case (c.File == "") == (c.From == ""):
		return errors.New("expected either a file or --from=URL")
	//mutate:false TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve
	case len(c.Keyring) > 0 && c.Checksums == "":
		return errors.New("--keyring needs --checksums")
	case c.Property[image.ExpectedHashProperty] != "" && c.Checksum+c.Checksums != "":
		return errors.New("the property " + image.ExpectedHashProperty + " can't be combined with --checksum or --checksums")
	}
	return cmp.Or(c.checkProperties(), c.readGivenFlags(k))
}

// checkProperties refuses the mistakes that a service accepts.
func (c *pushCmd) checkProperties() error {
	if _, ok := c.Property[""]; ok { // an unset variable in a script
		return errors.New("a --property has no name")
	}
	for _, name := range []string{"os_hash_algo", "os_hash_value", image.VerifiedHashProperty} {
		if _, ok := c.Property[name]; ok {
			return errors.New("the service sets the property " + name + " itself; to verify the file, use --checksum")
		}
	}
	return nil
}

// readGivenFlags distinguishes the flags in the command line from defaults.
func (c *pushCmd) readGivenFlags(k *kong.Context) error {
	for _, p := range k.Path {
		if p.Flag == nil {
			continue
		}
		isEmpty := k.FlagValue(p.Flag) == "" || p.Flag.Name == "keyring" && slices.Contains(c.Keyring, "")
		switch p.Flag.Name {
		case "container-format":
			c.namesContainer = !isEmpty
		case "member":
			if slices.Contains(c.Member, "") {
				return errors.New("--member is empty")
			}
		case "checksum", "checksums", "keyring":
			//mutate:false TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve
			if isEmpty { // an unset variable in a script must not end the verification
				return errors.New("--" + p.Flag.Name + " is empty")
			}
		}
	}
	return nil
}

func (c pushCmd) Run(ctx context.Context, in *os.File, out io.Writer) error {
	if c.Stall <= 0 || c.Streams <= 0 {
		return imageapi.Errorf(imageapi.Usage, "--stall and --streams must be more than 0")
	}
	return c.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		p, err := c.newRequest(s)
		if err != nil {
			return err
		}
		if c.File == "-" {
			p.Stream = in
			if p.Source, err = push.Watch(in, "standard input"); err != nil {
				return err
			}
		} else if c.File != "" {
			f, err := openRegular(c.File)
			if err != nil {
				return err
			}
			defer f.Close()
			if p.Source, err = push.Watch(f, c.File); err != nil {
				return err
			}
			p.File, p.Size = p.Source, p.Source.Size()
		}
		//mutate:replace TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve p.Expected, err => _, err
		if p.Expected, err = c.findExpectedHash(ctx); err != nil {
			return err
		}
		if p.Nodes, err = c.listNodes(ctx, s); err != nil {
			return err
		}
		var b *progressbar.ProgressBar
		endStep := func() {
			if b != nil {
				_ = b.Finish()
			}
		}
		p.BeginStep = func(verb string, total int64) { endStep(); b = c.progressBar(total, verb) }
		p.Progress = func(n int64) { _ = b.Add64(n) }
		p.Warn = func(text string) { c.printStatus("%s", text) }
		start := time.Now()
		result, err := p.Do(ctx)
		endStep()
		c.printSteps(p, result, time.Since(start))
		return cmp.Or(err, c.printReport(out, result.Report))
	})
}

func (c pushCmd) newRequest(s *imageapi.Session) (push.Request, error) {
	p := push.Request{
		//mutate:replace TestNameMeansCurrentFileAfterHideOthers c.HideOthers => true
		IfChanged: c.IfChanged, Replaces: c.HideOthers, Members: c.Member, DryRun: c.DryRun,
		Session: s, Attributes: c.attributes(), Store: c.Store, Stores: c.To, Streams: c.Streams, StallTimeout: c.Stall, URL: c.From,
	}
	format := p.Attributes["disk_format"]
	p.KeepBytes = c.namesContainer || c.DiskFormat != ""
	p.KeepFormats = c.namesContainer || format != nil && format != "aki"
	file := c.File
	if c.From != "" {
		u, err := url.Parse(c.From)
		if err != nil {
			return p, imageapi.Errorf(imageapi.Usage, "--from is not a URL")
		}
		if file = u.Path; c.Store != "" {
			p.Stores = []string{c.Store}
		}
	}
	if name := path.Base(file); c.File != "-" && name != "." && name != "/" {
		p.FileName, p.Attributes["name"] = name, cmp.Or(c.Name, string([]rune(name))) // the API accepts only UTF-8
	}
	if c.HideOthers && c.Name == "" && !utf8.ValidString(p.FileName) { // other files would get the same name
		return p, imageapi.Errorf(imageapi.Usage, "--hide-others needs --name, because the file's name is no UTF-8")
	}
	if c.IfChanged && p.Attributes["name"] == nil {
		return p, imageapi.Errorf(imageapi.Usage, "--if-changed needs --name")
	}
	if c.HideOthers && (p.Attributes["name"] == nil || p.Attributes["os_hidden"] == true) {
		return p, imageapi.Errorf(imageapi.Usage, "--hide-others needs --name, and an image that is not hidden")
	}
	return p, nil
}

// findExpectedHash returns "" if the user expects none.
func (c pushCmd) findExpectedHash(ctx context.Context) (image.FileHash, error) {
	if c.Checksums != "" {
		//mutate:replace TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve c.Keyring => nil
		q := checksums.Query{List: c.Checksums, Keyrings: c.Keyring, URL: c.From, Warn: printWarning}
		if c.File != "-" {
			q.Path = c.File
		}
		hash, signer, err := checksums.Lookup(ctx, q)
		if signer != "" {
			c.printStatus("the list of checksums is signed by %s", signer)
		} else if err == nil {
			c.printStatus("no signature of the list of checksums was verified; --keyring does that")
		}
		return hash, err
	}
	text, isSet := c.Property[image.ExpectedHashProperty]
	//mutate:replace TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve c.Checksum, text => c.Checksum, text[:0]
	hash, ok := image.ParseFileHash(cmp.Or(c.Checksum, text))
	//mutate:false TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve
	if !ok && (isSet || c.Checksum != "") {
		return "", imageapi.Errorf(imageapi.Usage, "the checksum must be a SHA-256 with 64 hexadecimal digits, or a SHA-512 with 128")
	}
	return hash, nil
}

// printReport writes the standard output. Scripts boot the image whose id they get, so that is never a withdrawn build.
func (c pushCmd) printReport(out io.Writer, r push.Report) (err error) {
	if r.Outcome == push.Withdrawn && c.HideOthers && !c.JSON {
		r.ID = r.Current
	}
	if c.JSON && r.Outcome != "" {
		return printJSON(out, r)
	}
	if r.ID != "" {
		_, err = fmt.Fprintln(out, r.ID)
	}
	return err
}

// printSteps tells a person what the push has done.
func (c pushCmd) printSteps(p push.Request, r push.Result, took time.Duration) {
	changed, hidden := "changed", "is now"
	if c.DryRun {
		changed, hidden = "would change", "would be"
	}
	switch {
	case r.Outcome == push.Changed:
		c.printStatus("an image with this name has this file already; %s %s", changed, strings.Join(r.Changed, ", "))
	case r.Outcome == push.Unchanged:
		c.printStatus("an image with this name has this file already; nothing was sent")
	case r.Outcome != push.New:
	case c.DryRun:
		c.printStatus("would create an image")
	case r.Resumed:
		c.printStatus("an earlier job has left an image with this file, which has now passed the checks; nothing was sent")
	default:
		c.printTransfer(p, r, took)
	}
	for _, text := range r.Notes {
		c.printStatus("%s", text)
	}
	for _, id := range r.Hidden {
		c.printStatus("the image %s %s hidden", id, hidden)
	}
	for _, text := range r.Warnings {
		printWarning(text)
	}
}

func (c pushCmd) printTransfer(p push.Request, r push.Result, took time.Duration) {
	if algorithm, _ := p.Expected.Split(); algorithm != "" {
		c.printStatus("the file has the expected %s", algorithm)
	}
	size, took := humanize.IBytes(uint64(*r.Image.Size)), took.Round(10*time.Millisecond)
	if r.Imported {
		c.printStatus("%s imported in %s", size, took)
		return
	}
	file := cmp.Or(c.File, p.FileName, "the download")
	if file == "-" {
		file = "standard input"
	} else if r.Unpacked {
		file = "the disk in " + file
	}
	c.printStatus("%s of %s uploaded in %s; %s is correct", size, file, took, cmp.Or(r.Proof, "size (the image's record has no hash)"))
}

func openRegular(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // O_NONBLOCK: opening a pipe without a writer must not block
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = imageapi.Errorf(imageapi.Usage, "%s is not a regular file; use - to upload from standard input", name)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (c pushCmd) attributes() map[string]any {
	a := map[string]any{}
	for k, v := range c.Property {
		a[k] = parseAttribute(k, v)
	}
	for k, v := range map[string]string{"name": c.Name, "id": c.ID, "disk_format": c.DiskFormat, "container_format": c.ContainerFormat, "visibility": c.Visibility} {
		if v != "" {
			a[k] = v
		}
	}
	if len(c.Tag) > 0 {
		a["tags"] = c.Tag
	}
	if c.MinDisk != 0 {
		a["min_disk"] = c.MinDisk
	}
	if c.MinRAM != 0 {
		a["min_ram"] = c.MinRAM
	}
	return a
}

// parseAttribute converts the value of --property for the attributes that are no text. The service refuses an invalid value.
func parseAttribute(name, text string) any {
	switch name {
	case "os_hidden", "protected":
		if b, err := strconv.ParseBool(text); err == nil {
			return b
		}
	case "min_disk", "min_ram":
		if n, err := strconv.Atoi(text); err == nil {
			return n
		}
	}
	return text
}
