package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/parallel"
	"glimpse/registry/base/usertext"
)

type imageDelete struct {
	loginFlags
	quietFlag
	Images []string `arg:"" name:"image" help:"Ids or names of the images. A hidden image needs its id."`
	DryRun bool     `help:"Only print the id, the name and the owner of each image that would be deleted."`
}

// Run finds all images before it deletes one, so that a deletion does not change the meaning of a later name.
func (c imageDelete) Run(ctx context.Context, out io.Writer) error {
	if c.Quiet && !c.DryRun {
		out = io.Discard
	}
	flags := apiFlags{loginFlags: c.loginFlags, quietFlag: c.quietFlag}
	return flags.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		found, errs, err := c.findAll(ctx, s)
		if err != nil {
			return err
		}
		var ids []string
		for _, m := range found {
			//mutate:false TestCommandsRemoveOnlyWhatTheirFlagsName
			if c.DryRun {
				errs = append(errs, previewDeletion(out, m))
				continue
			}
			ids = append(ids, m.Text("id"))
		}
		return errors.Join(append(errs, deleteImages(ctx, s, ids, out)...)...)
	})
}

// findAll returns each image once, and the errors of the names that select no image.
func (c imageDelete) findAll(
	ctx context.Context, s *imageapi.Session,
) (found []imageapi.Record, errs []error, _ error) {
	records, seen := make([]imageapi.Record, len(c.Images)), map[string]bool{}
	err := parallel.RunJobs(ctx, parallel.Deletions(len(records)), func(ctx context.Context, i int) (err error) {
		records[i], err = s.FindForDeletion(ctx, c.Images[i])
		return err
	}, func(i int, err error) error {
		switch id := records[i].Text("id"); {
		case imageapi.CodeOf(err) == imageapi.Unreachable:
			return err
		case err != nil:
			errs = append(errs, err)
		case !seen[id]:
			found, seen[id] = append(found, records[i]), true
		}
		return nil
	})
	return found, errs, err
}

// deleteImages deletes several images at once, and prints them in the order of ids. A store refuses to delete the
// parent of a clone. So after a conflict, the output waits until the other deletions have had their effect.
func deleteImages(ctx context.Context, s *imageapi.Session, ids []string, out io.Writer) (errs []error) {
	results, isTried, printed := make([]error, len(ids)), make([]bool, len(ids)), 0
	printNext := func() {
		if err := results[printed]; err != nil {
			errs = append(errs, fmt.Errorf("image %s: %w", ids[printed], err))
		} else if isTried[printed] {
			fmt.Fprintln(out, "deleted", usertext.Line(ids[printed]))
		}
		printed++
	}
	stopped := parallel.RunJobs(ctx, parallel.Deletions(len(ids)), func(ctx context.Context, i int) error {
		results[i], isTried[i] = s.DeleteImage(ctx, ids[i]), true
		return results[i]
	}, func(i int, err error) error {
		if i == printed && !imageapi.IsConflict(err) {
			printNext()
		}
		return nil
	})
	for hasProgress := slices.Contains(results, nil); hasProgress && stopped == nil; {
		hasProgress = false
		for i, id := range ids {
			if imageapi.IsConflict(results[i]) && ctx.Err() == nil {
				results[i] = s.DeleteImage(ctx, id)
				hasProgress = hasProgress || results[i] == nil
			}
		}
	}
	for printed < len(ids) {
		printNext()
	}
	return append(errs, stopped)
}

// previewDeletion fails for a protected image, with the code that its deletion would have.
func previewDeletion(out io.Writer, m imageapi.Record) error {
	what := fmt.Sprintf("%s (name %q, owner %s)", m.Text("id"), m.Text("name"), cmp.Or(m.Text("owner"), "none"))
	if m["protected"] == true {
		return imageapi.Errorf(imageapi.NotAllowed, "image %s is protected, so it can't be deleted", what)
	}
	_, err := fmt.Fprintln(out, "would delete", usertext.Line(what))
	return err
}
