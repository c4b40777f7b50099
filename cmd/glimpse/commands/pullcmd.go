package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
	"glimpse/cmd/glimpse/commands/progress"
	"glimpse/proxy/formats/unpack"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/usertext"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
)

type apiFlags struct {
	loginFlags
	Zone string `placeholder:"NAME" help:"Zone of this machine (default: the zone that the service names for it)."`
	quietFlag
}

// quietFlag decides whether a command prints its progress to standard error.
type quietFlag struct {
	Quiet bool `short:"q" help:"Print only errors."`
}

// interruptSignals returns the signals that interrupt a command, except those that are ignored, for example by nohup. With
// SIGHUP, a command also cleans up when its terminal is closed.
func interruptSignals() []os.Signal {
	others := slices.DeleteFunc([]os.Signal{syscall.SIGINT, syscall.SIGHUP}, signal.Ignored)
	return append([]os.Signal{syscall.SIGTERM}, others...)
}

func (f apiFlags) withSession(parent context.Context, fn func(context.Context, *imageapi.Session) error) error {
	return runInterruptible(parent, func(ctx context.Context) error {
		s, err := f.openSession(ctx)
		if err != nil {
			return err
		}
		defer s.Close()
		return fn(ctx, s)
	})
}

// listNodes returns the nearest nodes, and tells the user if the data must take a longer way.
func (f apiFlags) listNodes(ctx context.Context, s *imageapi.Session) ([]imageapi.Node, error) {
	nodes, err := s.ListNodes(ctx, f.Zone)
	if why := s.NodeObstacle(); err == nil && why != nil {
		f.printStatus("%v", why)
	}
	return nodes, err
}

// runInterruptible calls fn. The first signal cancels the context, and the second one ends the process at once.
func runInterruptible(parent context.Context, fn func(context.Context) error) error {
	ctx, stop := signal.NotifyContext(parent, interruptSignals()...)
	defer stop()
	context.AfterFunc(ctx, stop)
	err := fn(ctx)
	if err == nil || ctx.Err() == nil { // the result counts, even if a signal has arrived since
		return err
	}
	// An error with this cause alone adds nothing to "interrupted".
	if imageapi.CodeOf(err) == 0 && errors.Is(err, context.Canceled) || errors.Is(errors.Unwrap(err), context.Cause(ctx)) {
		err = nil
	}
	return &imageapi.Error{Code: imageapi.Interrupted, Msg: "interrupted", Err: err}
}

func (f quietFlag) printStatus(format string, args ...any) {
	if !f.Quiet {
		fmt.Fprintln(os.Stderr, usertext.Lines(fmt.Sprintf(format, args...)))
	}
}

func (f quietFlag) progressBar(total int64, what string) *progressbar.ProgressBar {
	if f.Quiet {
		return progressbar.NewOptions64(total, progressbar.OptionSetWriter(io.Discard), progressbar.OptionSetVisibility(false))
	}
	return progress.NewBar(total, what)
}

type pullCmd struct {
	apiFlags
	Image   string        `arg:"" help:"Id or name of the image."`
	File    string        `arg:"" help:"Target file, or - for standard output."`
	Streams int           `default:"8" help:"Maximum number of parallel connections."`
	Nodes   int           `default:"4" help:"Number of nodes to download from at the same time."`
	Stall   time.Duration `default:"20s" help:"Switch to another node if less than 16 KiB arrive within this time."`
	GiveUp  time.Duration `default:"2m" help:"Exit with code 6 after this time without progress."`

	Raw        bool `help:"Write the disk that a guest sees instead of the file. The nodes decode qcow2 images."`
	VerifyHash bool `help:"Also compute os_hash_value of the whole file. Without this flag, pull does so only if the service has no digests of the chunks."`
}

func (c pullCmd) Run(ctx context.Context, out io.Writer) error {
	if c.File == "" || c.Stall <= 0 || c.GiveUp <= 0 || c.Streams <= 0 || c.Nodes <= 0 {
		return imageapi.Errorf(imageapi.Usage, "give the file a name, and set --stall, --give-up, --streams and --nodes to more than 0")
	}
	if f, ok := out.(*os.File); ok && c.writesToStdout() && term.IsTerminal(int(f.Fd())) {
		return imageapi.Errorf(imageapi.Usage, "standard output is a terminal; redirect it to a file, a device or another program")
	}
	return c.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		m, err := s.FindImage(ctx, c.Image)
		if err != nil {
			return err
		}
		if m.Size == nil || m.Status != "active" && m.Status != "deactivated" {
			return imageapi.Errorf(imageapi.NotFound, "image %s is %s: it has no data", m.ID, m.Status)
		}
		if imageapi.IsInVolumes(*m.Size, m.Volumes) {
			return imageapi.Errorf(imageapi.NotFound, "%s: %s", m.ID, imageapi.InVolumesText)
		}
		//mutate:replace TestPullVerifiesHashOnRequest c.VerifyHash => false
		p := pull.Config{Session: s, Image: m, VerifyHash: c.VerifyHash, Streams: c.Streams, MaxNodes: c.Nodes, StallTimeout: c.Stall, GiveUpTimeout: c.GiveUp}
		if err := c.selectData(ctx, &p); err != nil {
			return err
		}
		if p.Nodes, err = c.listNodes(ctx, s); err != nil {
			return err
		}
		b := c.progressBar(p.Size(), "pulling")
		c.showProgress(&p, b)
		start := time.Now()
		var r pull.Report
		if c.writesToStdout() {
			r, err = p.DownloadToWriter(ctx, out)
		} else {
			r, err = p.DownloadToFile(ctx, c.File)
		}
		_ = b.Finish()
		if r.PartFile != "" {
			c.printStatus("%s contains the data so far; run the same command again to continue", r.PartFile)
		}
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("%w. The network may fail, or the image may be damaged: "+
				"an operator sees the cause with glimpse transfers --image %s", err, m.ID)
		}
		if err != nil {
			return err
		}
		c.printStatus("%s", describeDownload(m, r, time.Since(start)))
		return nil
	})
}

// localAddress matches the part of a network error that differs for each connection.
var localAddress = regexp.MustCompile(`\S+->`)

// maxPrintedCauses limits the lines about retries, because a gateway's errors can differ for each request.
const maxPrintedCauses = 10

// showProgress also prints each cause of a retry once. Otherwise a user would wait in silence until --give-up.
func (c pullCmd) showProgress(p *pull.Config, b *progressbar.ProgressBar) {
	var terminal sync.Mutex // Clear does not take the lock of the bar
	p.Progress = func(n int64) {
		terminal.Lock()
		defer terminal.Unlock()
		_ = b.Add64(n)
	}
	printed := map[string]bool{}
	p.OnRetry = func(cause error) {
		terminal.Lock()
		defer terminal.Unlock()
		//mutate:replace TestPullNamesResetsOfEachNodeOnce "" => "$0"
		if key := localAddress.ReplaceAllString(cause.Error(), ""); !printed[key] && len(printed) < maxPrintedCauses {
			printed[key], _ = true, b.Clear()
			c.printStatus("trying again for up to %s without progress (--give-up): %v", c.GiveUp, cause)
		}
	}
}

// selectData selects the file of the image or the disk in it, and fetches the manifest of the file.
func (c pullCmd) selectData(ctx context.Context, p *pull.Config) error {
	m := p.Image
	if c.Raw {
		size, etag, err := c.showCheckedDisk(ctx, p)
		isRaw := m.DiskFormat != nil && *m.DiskFormat == "raw"
		if isRaw && imageapi.MayLackExtension(err) {
			err = c.checkIsRaw(ctx, p)
		}
		if err != nil {
			return err
		}
		if !isRaw { // a raw image is the disk itself, and has a manifest
			p.Disk = &imageapi.Disk{ImageID: m.ID, Size: size, ETag: etag, WholeLink: new(imageapi.DiskLink)}
			if p.Disk.Holes, err = p.Session.ListHoles(ctx, p.Session.Endpoint, *p.Disk); err != nil {
				p.Disk.Holes = nil // everything counts as data
			}
			return nil
		}
	}
	p.Manifest, p.ManifestErr = p.Session.FetchManifest(ctx, m.ID, *m.Size)
	if imageapi.CodeOf(p.ManifestErr) == imageapi.NotAllowed {
		return p.ManifestErr
	}
	if p.ManifestErr != nil {
		c.printStatus("manifest not available, downloading in a single stream: %v", p.ManifestErr)
	}
	return nil
}

// showCheckedDisk is ShowDisk, but waits while a node compares the image with its hash.
func (c pullCmd) showCheckedDisk(ctx context.Context, p *pull.Config) (size int64, etag string, err error) {
	for isFirst := true; ; isFirst = false {
		if size, etag, err = p.Session.ShowDisk(ctx, p.Session.Endpoint, p.Image.ID); !imageapi.IsConflict(err) {
			return size, etag, err
		}
		if isFirst {
			c.printStatus("waiting until a node has read the whole image and has checked its hash")
		}
		if err := pause.For(ctx, checkInterval); err != nil {
			return 0, "", err
		}
	}
}

// checkIsRaw replaces the check of a node. Services accept each file as raw, but a guest can't boot from each.
func (c pullCmd) checkIsRaw(ctx context.Context, p *pull.Config) error {
	if p.Size() == 0 {
		return nil
	}
	head, err := p.Session.ReadHead(ctx, p.Image.ID, unpack.HeadSize, p.Size(), c.Stall)
	if err != nil {
		return err
	}
	format, err := unpack.DetectFormat(head)
	if err == nil && format != "raw" && format != "iso" {
		err = fmt.Errorf("the disk_format of the image is raw, but its content is %s", format)
	}
	return err
}

func (c pullCmd) writesToStdout() bool { return c.File == "-" || c.File == "/dev/stdout" }

func describeDownload(m imageapi.Image, r pull.Report, took time.Duration) string {
	s := fmt.Sprintf("%s: %s, %s downloaded from %s in %s", m.ID, humanize.IBytes(uint64(r.Size)), humanize.IBytes(uint64(r.Fetched)), pluralize(r.Nodes, "node"), took.Round(10*time.Millisecond))
	if r.Reused > 0 {
		s += fmt.Sprintf(", %s from an earlier attempt", humanize.IBytes(uint64(r.Reused)))
	}
	if r.Corrupt > 0 {
		s += fmt.Sprintf(", %s with wrong data downloaded again", pluralize(r.Corrupt, "chunk"))
	}
	if r.FailedTransfers > 0 {
		s += fmt.Sprintf(", %s failed", pluralize(r.FailedTransfers, "transfer"))
	}
	switch {
	case r.HashAlgo == "":
		return s + "; the image's record has no hash to compare with"
	case r.HashProved:
		return s + "; all chunks are correct"
	}
	return s + "; " + r.HashAlgo + " is correct"
}

func pluralize(n int, what string) string { return english.Plural(n, what, "") }
