package replicate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/registry/ask"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

const (
	maxAttempts     = 4
	firstRetryDelay = time.Second // doubles after each attempt
	giveUpTimeout   = 2 * time.Minute

	// maxUnreachable is the number of images in a row without an answer of a cloud, after which the others are not tried.
	maxUnreachable = 10
)

// errUnreachable is the cause if Copy ends early.
var errUnreachable = imageapi.Errorf(imageapi.Unreachable, "stopped, because many images in a row failed without an answer")

// Copy copies several images at the same time. The error is nil if it has tried all. report is called concurrently.
func (r *Replicator) Copy(ctx context.Context, list []Comparison, report func(Comparison, error)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	linked := map[string]bool{}
	for _, c := range list {
		for _, link := range links {
			linked[c.Source.Text(link)] = true
		}
	}
	isLinked := func(c Comparison) bool { return linked[c.Source.Text("id")] }
	first := slices.DeleteFunc(slices.Clone(list), func(c Comparison) bool { return !isLinked(c) })
	others := slices.DeleteFunc(slices.Clone(list), isLinked)
	var unreachable atomic.Int64
	for _, part := range [][]Comparison{first, others} {
		ask.All(part, max(r.Parallel, 1), func(c Comparison) (any, error) {
			err := ctx.Err()
			if err == nil {
				err = retry(ctx, func() error { return r.copyOnce(ctx, c) })
			}
			if err != nil && ctx.Err() != nil {
				return nil, err // interrupted: this is no failure of the image
			}
			if err != nil {
				r.markFailed(c.Source.Text("id"))
			}
			report(c, err)
			if imageapi.CodeOf(err) != imageapi.Unreachable {
				unreachable.Store(0)
			} else if unreachable.Add(1) >= maxUnreachable {
				cancel(errUnreachable)
			}
			return nil, err
		})
	}
	return context.Cause(ctx)
}

func (r *Replicator) markFailed(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed[id] = true
}

// retry repeats do after failures that may be temporary.
func retry(ctx context.Context, do func() error) error {
	for attempt := 0; ; attempt++ {
		err := do()
		temporary := imageapi.CodeOf(err) == imageapi.Unreachable || errors.Is(err, push.ErrTokenExpired)
		if !temporary || attempt == maxAttempts-1 || pause.For(ctx, firstRetryDelay<<attempt) != nil {
			return err
		}
	}
}

// copyOnce does all missing steps for an image.
func (r *Replicator) copyOnce(ctx context.Context, c Comparison) error {
	if c.IsEqual() {
		return nil
	}
	if link := r.findFailedLink(c.Source); link != "" {
		return imageapi.Errorf(imageapi.Failed, "%s %s was not copied", link, c.Source.Text(link))
	}
	copied, err := r.loadOrCreate(ctx, c)
	if err != nil {
		return err
	}
	id := copied.Text("id")
	if copied.Text("status") == "queued" {
		if err := r.prepareUpload(ctx, c.Source, copied); err != nil {
			return err
		}
		uploadErr := r.copyData(ctx, c.Source, id)
		if uploadErr != nil && !imageapi.IsConflict(uploadErr) {
			return uploadErr
		}
		if copied, err = r.To.ShowRecord(ctx, id); err != nil {
			return err
		}
		if uploadErr != nil && copied.Text("status") == "queued" { // else another command copies the same image
			return uploadErr
		}
	}
	if !hasData(copied) {
		return imageapi.Errorf(imageapi.Unreachable, "image %s in the target is %s: another upload is running, or has just ended", id, copied.Text("status"))
	}
	//mutate:replace cmd/tests/systest.TestReplicateBetweenGlanceAndGlimpse !hasSameData(c.Source, copied) => false
	if !hasSameData(c.Source, copied) {
		return imageapi.Errorf(imageapi.WrongData, "image %s in the target has other data; delete it there, and copy the image again with --new-ids", id)
	}
	return r.updateCopy(ctx, c.Source, copied)
}

// prepareUpload corrects the record of a copy that an earlier run has left without data. The source may have been converted
// since then. And the command of 0.4.0 copied all tags, also the one that makes the target expect a hash.
func (r *Replicator) prepareUpload(ctx context.Context, source, copied imageapi.Record) error {
	if copied[image.ExpectedHashProperty] != nil && slices.ContainsFunc(listTags(source), image.IsHashTag) {
		if err := r.To.RemoveExpectedHash(ctx, copied.Text("id")); err != nil {
			return err
		}
	}
	format := source.Text("disk_format")
	if format == "" || format == copied.Text("disk_format") {
		return nil
	}
	return r.To.UpdateImage(ctx, copied, imageapi.Record{"disk_format": format})
}

// findFailedLink returns the name of the link to an image that was not copied, or "".
func (r *Replicator) findFailedLink(source imageapi.Record) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, link := range links {
		if r.failed[source.Text(link)] {
			return link
		}
	}
	return ""
}

// loadOrCreate returns the copy of an image. If there is none, it creates an image without data.
func (r *Replicator) loadOrCreate(ctx context.Context, c Comparison) (imageapi.Record, error) {
	if c.ID != "" {
		return r.To.ShowRecord(ctx, c.ID)
	}
	attributes := r.wantedAttributes(c.Source)
	// Both are set when the data is complete and correct.
	//mutate:replace cmd/tests/systest.TestReplicateBetweenGlanceAndGlimpse "private" => attributes["visibility"]
	attributes["visibility"] = "private"
	delete(attributes, "protected")
	// Such a tag names the file that the source has received, and the data may be the unpacked or converted disk. So the tag
	// follows after the data, when the target compares nothing with it.
	if tags := listTags(attributes); len(tags) > 0 {
		//mutate:delete cmd/glimpse.TestReplicateCopiesHashTagAfterTheData
		attributes["tags"] = slices.DeleteFunc(tags, image.IsHashTag)
	}
	source := c.Source.Text("id")
	for _, id := range possibleIDs(source) {
		attributes["id"] = id
		_, err := r.To.CreateImage(ctx, attributes)
		if imageapi.CodeOf(err) == imageapi.NotAllowed && r.Owner == "" && attributes["owner"] != nil {
			return nil, fmt.Errorf("%w; --to-project sets another owner", err)
		}
		if err != nil && !imageapi.IsConflict(err) {
			return nil, err
		}
		copied, showErr := r.To.ShowRecord(ctx, id) // after a conflict, this finds the image of a lost response
		if showErr == nil {
			r.setIDInTarget(source, id)
			return copied, nil
		}
		if err == nil || imageapi.CodeOf(showErr) != imageapi.NotFound {
			return nil, showErr
		}
		if !r.NewIDs {
			return nil, imageapi.Errorf(imageapi.Failed, "the target refuses the id: an image with this id was deleted there, or belongs to another project; --new-ids copies the image with a new id")
		}
	}
	return nil, imageapi.Errorf(imageapi.Failed, "the target refuses the id and %d new ids: the copies were deleted there", maxNewIDs)
}

// errUploadEnded ends the download when the upload no longer reads.
var errUploadEnded = errors.New("the upload has ended")

// copyData sends the data of an image to the target. The download continues after failures of the source. If the hash is
// wrong, the upload breaks off before its end, so that the target discards the data.
func (r *Replicator) copyData(ctx context.Context, source imageapi.Record, id string) error {
	up := push.Config{Session: r.To, Store: r.Store, StallTimeout: r.StallTimeout, Progress: r.Progress, Warn: r.Warn}
	up.Attributes = map[string]any{"disk_format": source["disk_format"]} // shows whether the target has converted the data
	var err error
	if up.Nodes, err = r.To.ListNodes(ctx, ""); err != nil {
		return err
	}
	if source.Size() == 0 {
		up.File = bytes.NewReader(nil)
		_, _, err = up.UploadTo(ctx, id)
		return err
	}
	down, err := r.prepareDownload(ctx, source)
	if err != nil {
		return err
	}
	downCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	data, w := io.Pipe()
	up.Stream = data
	ended := make(chan error, 1)
	go func() {
		_, err := down.DownloadToWriter(downCtx, w)
		w.CloseWithError(err)
		ended <- err
	}()
	_, _, err = up.UploadTo(ctx, id)
	data.CloseWithError(errUploadEnded)
	cancel(errUploadEnded)
	if downErr := <-ended; downErr != nil && !errors.Is(downErr, errUploadEnded) {
		return downErr // the upload failed for the same reason
	}
	return err
}

// prepareDownload returns the configuration for a download from the nearest nodes of the source.
func (r *Replicator) prepareDownload(ctx context.Context, source imageapi.Record) (pull.Config, error) {
	id := source.Text("id")
	c := pull.Config{VerifyHash: true, Session: r.From, Streams: 1, MaxNodes: 1, StallTimeout: r.StallTimeout, GiveUpTimeout: giveUpTimeout, Progress: func(int64) {}}
	var err error
	if c.Image, err = r.From.ShowImage(ctx, id); err != nil {
		return c, err
	}
	if c.Image.Size == nil {
		return c, imageapi.Errorf(imageapi.NotFound, "image %s has lost its data", id)
	}
	if *c.Image.Size != source.Size() { // converted since the comparison; the copy has the format of the former file
		f := currentFile(source)
		algo, hash := f.SplitHash()
		c.Image.Size, c.Image.Checksum, c.Image.HashAlgo, c.Image.HashValue = &f.Size, &f.Checksum, &algo, &hash
	}
	if c.Nodes, err = r.From.ListNodes(ctx, ""); err != nil {
		return c, err
	}
	// Without a manifest, only the hash of the image is compared.
	if c.Manifest, err = r.From.FetchManifest(ctx, id, *c.Image.Size); imageapi.CodeOf(err) == imageapi.NotAllowed {
		return c, err
	}
	return c, nil
}

// updateCopy changes attributes, members and status of a copy with correct data.
func (r *Replicator) updateCopy(ctx context.Context, source, copied imageapi.Record) error {
	c, err := r.compare(ctx, source, copied)
	if err != nil {
		return err
	}
	//mutate:false cmd/glimpse.TestReplicateCopiesOnlyWhatItsFlagsName
	if c.Deactivate { // before other projects can see the image
		if err := r.To.DeactivateImage(ctx, c.ID); err != nil {
			return err
		}
	}
	if len(c.Changes) > 0 {
		if err := r.To.UpdateImage(ctx, copied, c.Changes); err != nil {
			if _, found := c.Changes["visibility"]; found && imageapi.CodeOf(err) == imageapi.NotAllowed {
				err = fmt.Errorf("%w; --to-visibility sets another visibility", err)
			}
			return fmt.Errorf("can't change %s: %w", c, err)
		}
	}
	if c.Reactivate { // after the changes, which may hide the image from other projects
		if err := r.To.ReactivateImage(ctx, c.ID); err != nil {
			return err
		}
	}
	for _, m := range c.Members {
		if err := r.addMember(ctx, c.ID, m); err != nil {
			return err
		}
	}
	return nil
}

// addMember shares a copy with a project. Without admin rights, the member must accept it.
func (r *Replicator) addMember(ctx context.Context, id string, m imageapi.Member) error {
	err := r.To.AddMember(ctx, id, m.Project)
	if err != nil && !imageapi.IsConflict(err) || m.Status == "pending" {
		return err
	}
	err = r.To.SetMemberStatus(ctx, id, m)
	if imageapi.CodeOf(err) == imageapi.NotAllowed {
		return nil
	}
	return err
}
