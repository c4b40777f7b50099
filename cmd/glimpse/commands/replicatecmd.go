package commands

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/replicate"
	"glimpse/registry/base/usertext"

	"github.com/dustin/go-humanize"
)

type replicateCmd struct {
	Compare replicateCompare `cmd:"" help:"List the images that are missing or different in another cloud. Exit code 7 means that there are some."`
	Copy    replicateCopy    `cmd:"" help:"Copy missing images to another cloud, and update different ones. Nothing is deleted there."`
	Sync    replicateSync    `cmd:"" help:"Like copy, but also remove properties and tags, and delete copies whose original is gone."`
}

type replicateFlags struct {
	From         string   `required:"" placeholder:"CLOUD" suggest:"clouds" help:"Source: a cloud in clouds.yaml, or the URL of an Image API."`
	To           string   `required:"" placeholder:"CLOUD" suggest:"clouds" help:"Target: a cloud in clouds.yaml, or the URL of an Image API."`
	FromRegion   string   `placeholder:"NAME" help:"Region of the source in Keystone's catalog (default: that of its entry in clouds.yaml)."`
	ToRegion     string   `placeholder:"NAME" help:"Region of the target in Keystone's catalog (default: that of its entry in clouds.yaml)."`
	Images       []string `arg:"" optional:"" name:"image" help:"Ids or names of images. Names can contain * and ? (default: all images)."`
	Tag          []string `sep:"none" help:"Select images with this tag. Repeat the flag for several tags."`
	Visibility   string   `enum:"public,private,shared,community,all" default:"all" help:"Select images with this visibility: public, private, shared, community or all."`
	Owner        *string  `placeholder:"ID" help:"Select images of the project with this id."`
	ToProject    string   `placeholder:"ID" help:"Id of the target's project that owns the copies (default: the project ids and members of the source; this requires admin rights)."`
	ToVisibility string   `enum:"same,public,private,shared,community" default:"same" help:"Visibility of the copies: public, private, shared, community, or the same as in the source."`

	LocalProperty        []string `sep:"none" placeholder:"NAME" help:"Never copy, compare or remove this property. The name can contain * and ?. Repeat the flag for several properties."`
	AllowVolumeSnapshots bool     `help:"Accept snapshots of volumes, although their data stays in Cinder."`
	quietFlag
}

// openCloud logs in to a cloud. An error names only the flag, because a URL can contain a password.
func openCloud(ctx context.Context, flag, cloud, region string) (*imageapi.Session, error) {
	l := imageapi.Login{Cloud: cloud, Region: region}
	if strings.Contains(cloud, "://") {
		if region != "" {
			return nil, imageapi.Errorf(imageapi.Usage, "%s-region needs a cloud in %[1]s, not a URL", flag)
		}
		l = imageapi.Login{Endpoint: cloud}
	}
	if cloud == "" {
		return nil, imageapi.Errorf(imageapi.Usage, "%s must name a cloud", flag)
	}
	l.Warn = printWarning
	s, err := imageapi.Open(ctx, l)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return s, nil
}

// withComparison logs in to both clouds, compares the images and calls fn.
func (f replicateFlags) withComparison(parent context.Context, c replicate.Config, fn func(context.Context, *replicate.Replicator, []replicate.Comparison) error) error {
	owner := ""
	if f.Owner != nil {
		if owner = *f.Owner; owner == "" { // an unset variable of a script must not select all projects
			return imageapi.Errorf(imageapi.Usage, "--owner must name a project")
		}
	}
	return runInterruptible(parent, func(ctx context.Context) (err error) {
		if c.From, err = openCloud(ctx, "--from", f.From, f.FromRegion); err != nil {
			return err
		}
		defer c.From.Close()
		if c.To, err = openCloud(ctx, "--to", f.To, f.ToRegion); err != nil {
			return err
		}
		defer c.To.Close()
		if c.Store != "" { // before the target has images without data
			if err := c.To.CheckStore(ctx, c.Store); err != nil {
				return fmt.Errorf("--store: %w", err)
			}
		}
		if c.From.Endpoint == c.To.Endpoint {
			return imageapi.Errorf(imageapi.Usage, "--from and --to name the same Image API; "+
				"for two regions of one cloud, set --from-region and --to-region")
		}
		//mutate:replace TestReplicateCopiesOnlyWhatItsFlagsName Tags: f.Tag, =>
		//mutate:replace TestReplicateCopiesOnlyWhatItsFlagsName Visibility: f.Visibility => Visibility: "all"
		//mutate:replace TestReplicateCopiesOnlyWhatItsFlagsName , Owner: owner =>
		c.Selection = replicate.Selection{Images: f.Images, Tags: f.Tag, Visibility: f.Visibility, Owner: owner}
		//mutate:delete TestReplicateCopiesOnlyWhatItsFlagsName
		c.Owner = f.ToProject
		//mutate:false TestReplicateCopiesOnlyWhatItsFlagsName
		if f.ToVisibility != "same" {
			c.Visibility = f.ToVisibility
		}
		c.LocalProperties, c.AcceptsVolumes = f.LocalProperty, f.AllowVolumeSnapshots
		c.From.ForCopies, c.To.ForCopies = true, true
		r := replicate.New(c)
		list, withoutData, err := r.Compare(ctx)
		if err != nil {
			return err
		}
		if withoutData > 0 {
			f.printStatus("%s without data ignored", pluralize(withoutData, "image"))
		}
		defer f.printWarnings(list) // last, so that many other lines don't hide the warnings
		return fn(ctx, r, list)
	})
}

// printWarnings says what the copies lack. With --quiet, a periodic job warns only until an image is copied.
func (f replicateFlags) printWarnings(list []replicate.Comparison) {
	for _, c := range list {
		if f.Quiet && c.Work() == "" {
			continue
		}
		for _, text := range c.Warnings() {
			printWarning(fmt.Sprintf("%s (%s): %s", c.ID(), c.Name(), text))
		}
	}
}

// differenceRow describes an image and its copy.
type differenceRow struct {
	ID         string `json:"id"`
	Name       string `json:"name"`
	Size       int64  `json:"size"`
	Difference string `json:"difference"`
	CopyID     string `json:"copy_id,omitempty"`
	Result     string `json:"result,omitempty"`
	Error      string `json:"error,omitempty"`
}

func newDifferenceRow(c replicate.Comparison, difference string) differenceRow {
	return differenceRow{ID: c.ID(), Name: c.Name(), Size: c.Size(), Difference: difference, CopyID: c.Copy.Text("id")}
}

// printDifferences prints the images for which describe returns a text. It returns their number.
func (f jsonFlag) printDifferences(
	out io.Writer, list []replicate.Comparison, describe func(replicate.Comparison) string,
) (n int, err error) {
	var rows []differenceRow
	for _, c := range list {
		if text := describe(c); text != "" {
			rows = append(rows, newDifferenceRow(c, text))
		}
	}
	if f.JSON {
		return len(rows), printJSON(out, rows)
	}
	t := newTable(out, "id", "name", "size", "difference")
	for _, r := range rows {
		t.AppendRow([]any{
			usertext.Line(r.ID), usertext.Line(r.Name), humanize.IBytes(uint64(r.Size)), usertext.Line(r.Difference),
		})
	}
	if len(rows) > 0 {
		t.Render()
	}
	return len(rows), nil
}

type replicateCompare struct {
	replicateFlags
	jsonFlag
}

func (c replicateCompare) Run(ctx context.Context, out io.Writer) error {
	return c.withComparison(ctx, replicate.Config{}, func(_ context.Context, _ *replicate.Replicator, list []replicate.Comparison) error {
		n, err := c.printDifferences(out, list, replicate.Comparison.Difference)
		if err != nil {
			return err
		}
		if n > 0 {
			//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/images imageapi.Different => imageapi.Failed
			return imageapi.Errorf(imageapi.Different, "%d of %s missing or different in the target", n, pluralize(len(list), "image"))
		}
		c.printStatus("%s compared, no difference", pluralize(len(list), "image"))
		return nil
	})
}

type replicateCopy struct {
	replicateFlags
	jsonFlag
	DryRun   bool          `help:"Only list what would be done."`
	NewIDs   bool          `name:"new-ids" help:"Use a new id for an image if the target refuses its id. This happens if the image was deleted there."`
	Store    string        `placeholder:"NAME" help:"Target store (default: the default store of the target)."`
	Parallel int           `default:"4" help:"Number of images to upload at the same time."`
	Stall    time.Duration `default:"1m" help:"Repeat a transfer if no data moves for this time."`
}

func (c replicateCopy) Run(ctx context.Context, out io.Writer) error { return c.run(ctx, out, false) }

type replicateSync struct{ replicateCopy }

func (c replicateSync) Run(ctx context.Context, out io.Writer) error { return c.run(ctx, out, true) }

func (c replicateCopy) run(ctx context.Context, out io.Writer, syncs bool) error {
	if c.Parallel <= 0 || c.Stall <= 0 {
		return imageapi.Errorf(imageapi.Usage, "--parallel and --stall must be more than 0")
	}
	p := copyPrinter{quietFlag: c.quietFlag, jsonFlag: c.jsonFlag, out: out, syncs: syncs}
	//mutate:replace TestReplicateCopiesOnlyWhatItsFlagsName c.NewIDs, => true,
	config := replicate.Config{NewIDs: c.NewIDs, Store: c.Store, Parallel: c.Parallel, StallTimeout: c.Stall, Progress: p.addBytes}
	config.Syncs, config.Warn = syncs, p.printNote
	return c.withComparison(ctx, config, func(ctx context.Context, r *replicate.Replicator, list []replicate.Comparison) error {
		//mutate:false TestReplicateCopiesOnlyWhatItsFlagsName
		if c.DryRun {
			n, err := c.printDifferences(out, list, replicate.Comparison.Work)
			if err != nil {
				return err
			}
			verbs := "copied or changed"
			if syncs {
				verbs = "copied, changed or deleted"
			}
			c.printStatus("%d of %s would be %s, %s of data", n, pluralize(len(list), "image"), verbs,
				humanize.IBytes(uint64(missingBytes(list))))
			return nil
		}
		return p.run(ctx, r, list)
	})
}

func missingBytes(list []replicate.Comparison) (n int64) {
	for _, c := range list {
		if c.NeedsData() {
			n += c.Size()
		}
	}
	return n
}
