package storework

import (
	"context"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/operations"
	"glimpse/registry/image"
)

// Verify has the flags of glimpse store verify.
type Verify struct {
	Store  string   `arg:"" help:"Id of the store."`
	Images []string `arg:"" optional:"" help:"Ids or names of images (default: all images in the store)."`
}

type imageCopy struct {
	image    image.Image
	location image.Location

	verdict     operations.Verdict
	isReplaced  bool // an audit has stored the missing data again
	nameWarning string
}

func (c Verify) verify(ctx context.Context, w *storage.Admin, p *imageCopy, progress func(int)) (err error) {
	if p.verdict, err = w.Copier.Verify(ctx, p.image, p.location, progress); err != nil {
		return err
	}
	if p.verdict.Missing {
		other, err := w.Resolver.FindCopyInStore(ctx, p.image, p.location)
		p.isReplaced = err == nil && other != 0
	}
	if !p.isReplaced && w.Copier.NeedsRename(p.image, p.location) {
		p.nameWarning = describeName(ctx, w, p.image.ID, c.Store)
	}
	return ctx.Err()
}

// Do fails if an image is damaged or unreadable.
func (c Verify) Do(ctx context.Context, w *storage.Admin, out, _ io.Writer) error {
	if _, err := w.FindStore(c.Store); err != nil {
		return err
	}
	places, others, err := c.findCopies(ctx, w)
	if err != nil {
		return err
	}
	var list []image.Image
	for _, p := range places {
		list = append(list, p.image)
	}
	jobs := newImageJobs(out, "verifying", 1, list)
	read, bad, unreadable, unproven, requested := 0, 0, 0, 0, false
	err = jobs.run(ctx, func(ctx context.Context, i int, progress func(int)) error {
		return c.verify(ctx, w, &places[i], progress)
	}, func(i int, err error) error {
		p, v := places[i], places[i].verdict
		if err != nil {
			unreadable++
			fmt.Fprintf(jobs, "%s: could not be read: %v\n", p.image.ID, err)
		}
		if err != nil || p.isReplaced {
			return nil
		}
		read++
		if p.nameWarning != "" {
			fmt.Fprint(jobs, p.nameWarning)
		}
		if v.Unproven {
			unproven++
		}
		if !v.Good() {
			bad++
			fmt.Fprintf(jobs, "%s: %s\n", p.image.ID, describeDamage(v))
			requested, err = w.RequestAudit(ctx, p.image.ID)
		} else if v.Restored {
			err = reportRestored(ctx, jobs, w, p.image.ID)
		}
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d images read, %d damaged", read, bad)
	if unreadable > 0 {
		fmt.Fprintf(out, ", %d could not be read", unreadable)
	}
	if unproven > 0 {
		fmt.Fprintf(out, ", %d without a digest to compare with", unproven)
	}
	if others > 0 {
		fmt.Fprintf(out, ", %d skipped because they are in folders of other nodes (run this command there)", others)
	}
	fmt.Fprintln(out)
	if requested {
		fmt.Fprintln(out, "Within 10 minutes, the nodes restore this data if they find a correct copy. To start now: glimpse service run store-auditor")
	}
	//mutate:false cmd/glimpse/commands.TestDamagedDataFailsCommandsAndIsNotCopied
	if bad > 0 {
		return fmt.Errorf("damaged images in store %s: %d", c.Store, bad)
	}
	if unreadable > 0 {
		return fmt.Errorf("images in store %s that could not be read: %d", c.Store, unreadable)
	}
	return nil
}

// reportRestored requests the audit that removes the mark of damage. The nodes don't notice a restored object that has its former
// version, such as a file after cp -p.
func reportRestored(ctx context.Context, out io.Writer, w *storage.Admin, imageID string) error {
	requested, err := w.RequestAudit(ctx, imageID)
	if requested {
		fmt.Fprintf(out, "%s: correct again. Within 10 minutes, the nodes serve this copy. To start now: glimpse service run store-auditor\n", imageID)
	}
	return err
}

// findCopies returns the copies to read, and the number of those that only other nodes can read.
func (c Verify) findCopies(ctx context.Context, w *storage.Admin) (places []imageCopy, others int, err error) {
	add := func(m image.Image) error {
		for _, l := range w.Stores().In(m, c.Store) {
			other, err := w.Resolver.IsOnOtherNode(ctx, l)
			if err != nil {
				return err
			}
			if other {
				others++
				continue
			}
			places = append(places, imageCopy{image: m, location: l})
		}
		return nil
	}
	if len(c.Images) == 0 {
		err = w.ForEachImage(ctx, add)
		return places, others, err
	}
	for _, what := range c.Images {
		m, err := imagenames.Find(ctx, w.DB, what)
		if err != nil {
			return nil, 0, err
		}
		if len(w.Stores().In(m, c.Store)) == 0 {
			return nil, 0, fmt.Errorf("image %s: it has no data in store %s", m.ID, c.Store)
		}
		if err := add(m); err != nil {
			return nil, 0, fmt.Errorf("image %s: %w", m.ID, err)
		}
	}
	return places, others, nil
}

func describeDamage(v operations.Verdict) string {
	var parts []string
	if v.Missing {
		parts = append(parts, "is not in the store")
	}
	if v.Changed {
		parts = append(parts, "has another size or version than at its upload")
	}
	if len(v.Bad) > 0 {
		parts = append(parts, fmt.Sprintf("chunks %v differ from the manifest", v.Bad[:min(len(v.Bad), 20)]))
		if more := len(v.Bad) - 20; more > 0 {
			parts = append(parts, fmt.Sprintf("and %d more", more))
		}
	}
	if v.HashDiffers {
		parts = append(parts, "does not match the hash in its record")
	}
	return strings.Join(parts, ", ")
}
