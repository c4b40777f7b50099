package replicate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

const (
	giveUpTimeout = 2 * time.Minute
	// smallImage is the size up to which an image is downloaded into memory while other images are uploaded.
	smallImage = 4 << 20
)

// fillCopy sends the data to a copy that has none, and returns the new record.
func (r *Replicator) fillCopy(ctx context.Context, source, copied imageapi.Record) (imageapi.Record, error) {
	id := copied.Text("id")
	if copied.Text("status") == "uploading" && readMark(copied).imported && copied["size"] == source["size"] {
		// A run has ended between staging and import.
		err := r.To.ImportImage(ctx, id, imageapi.Import{Method: "glance-direct", Stores: r.importStores()})
		return nil, cmp.Or(err, busyError(copied))
	}
	if copied.Text("status") != "queued" {
		return nil, busyError(copied)
	}
	imports := r.imports.Load()
	stored, err := r.copyData(ctx, source, copied, imports)
	if _, isRefused := errors.AsType[uploadRefusal](err); isRefused && !imports &&
		!r.To.LacksImportMethod(ctx, "glance-direct") {
		imports = true
		if copied, err = r.To.ShowRecord(ctx, id); err != nil {
			return nil, err
		}
		if stored, err = r.copyData(ctx, source, copied, imports); err == nil {
			r.imports.Store(true)
		}
	}
	if err == nil && !imports && stored.Status == "active" && !stored.IsConverted(source["disk_format"]) {
		return addData(copied, stored), nil
	}
	// After a conflict, another run may have copied the image. A plugin of an import may have converted the data.
	if err != nil && !imageapi.IsConflict(err) && (!imports || imageapi.CodeOf(err) != imageapi.WrongData) {
		return nil, adviseOnSignature(err, copied)
	}
	copied, showErr := r.To.ShowRecord(ctx, id)
	switch {
	case showErr != nil || swap.HasData(copied):
		return copied, showErr
	case err != nil && copied.Text("status") == "queued":
		return nil, err
	}
	return nil, busyError(copied)
}

func busyError(copied imageapi.Record) error {
	return imageapi.Errorf(imageapi.Unreachable,
		"image %s in the target is %s: another upload is running, or has just ended",
		copied.Text("id"), copied.Text("status"))
}

func adviseOnSignature(err error, copied imageapi.Record) error {
	if copied[certificateProperty] == nil || imageapi.CodeOf(err) != imageapi.Failed {
		return err
	}
	return fmt.Errorf("%w; if the target has its own id for the certificate, set this id in the property %s of the copy",
		err, certificateProperty)
}

// addData returns the record of a copy after its upload.
func addData(copied imageapi.Record, m imageapi.Image) imageapi.Record {
	copied = maps.Clone(copied)
	copied["status"], copied["size"] = m.Status, float64(*m.Size)
	for name, v := range map[string]*string{
		"checksum": m.Checksum, "os_hash_algo": m.HashAlgo, "os_hash_value": m.HashValue, "disk_format": m.DiskFormat,
	} {
		if v != nil {
			copied[name] = *v
		}
	}
	return copied
}

func (r *Replicator) importStores() []string {
	return keep([]string{r.Store}, func(name string) bool { return name != "" })
}

// prepareUpload corrects the record of a copy that an earlier run has left without data. The source may have been
// converted since then. And earlier versions copied all tags, also the one that makes the target expect a hash.
func (r *Replicator) prepareUpload(ctx context.Context, source, copied imageapi.Record, imports bool) error {
	c := Comparison{Copy: copied}
	c.changes, c.tags, c.mark = imageapi.Record{}, ownTags(copied), readMark(copied)
	c.mark.imported = imports
	if copied[image.ExpectedHashProperty] != nil && slices.ContainsFunc(swap.Tags(source), image.IsHashTag) {
		c.changes[image.ExpectedHashProperty] = imageapi.Removed{}
	}
	if format := source.Text("disk_format"); format != "" && format != copied.Text("disk_format") {
		c.changes["disk_format"] = format
	}
	return r.change(ctx, copied, c.patch())
}

// uploadRefusal is the error of a target that does not let the login upload.
type uploadRefusal struct{ error }

func (e uploadRefusal) Unwrap() error { return e.error }

// copyData sends the data of an image to the target. The download continues after failures of the source. If the hash
// is wrong, the upload breaks off before its end, so that the target discards the data.
func (r *Replicator) copyData(
	ctx context.Context, source, copied imageapi.Record, imports bool,
) (m imageapi.Image, err error) {
	if err := r.prepareUpload(ctx, source, copied, imports); err != nil {
		return m, err
	}
	up := push.Config{Session: r.To, Store: r.Store, StallTimeout: r.StallTimeout, Progress: r.Progress, Warn: r.Warn}
	up.Attributes = map[string]any{"disk_format": source["disk_format"]} // shows a conversion in the target
	up.Size = source.Size()
	if imports {
		up.Imports, up.Store, up.Stores = true, "", r.importStores()
	}
	if up.Nodes, err = r.to.listNodes(ctx); err != nil {
		return m, err
	}
	if source.Size() <= smallImage {
		data, err := r.readSmallImage(ctx, describeData(source))
		if err != nil {
			return m, err
		}
		up.File = bytes.NewReader(data)
	}
	select {
	case r.uploads <- struct{}{}:
		defer func() { <-r.uploads }()
	case <-ctx.Done():
		return m, context.Cause(ctx)
	}
	endDownload := func() error { return nil }
	if up.File == nil {
		up.Stream, endDownload = r.startDownload(ctx, describeData(source))
	}
	m, _, err = up.UploadTo(ctx, copied.Text("id"))
	if downErr := endDownload(); downErr != nil {
		return m, downErr // the upload failed for the same reason
	}
	if imageapi.StatusOf(err) == http.StatusForbidden {
		err = uploadRefusal{err}
	}
	return m, err
}

// readSmallImage asks for the manifest only if the hash is missing or wrong. The manifest finds a node with good data.
func (r *Replicator) readSmallImage(ctx context.Context, m imageapi.Image) ([]byte, error) {
	data := bytes.NewBuffer(make([]byte, 0, *m.Size))
	hasHash := imageapi.NewVerifier(m).HasHash()
	err := r.download(ctx, r.from, m, !hasHash, data)
	if hasHash && imageapi.CodeOf(err) == imageapi.WrongData {
		data.Reset()
		err = r.download(ctx, r.from, m, true, data)
	}
	return data.Bytes(), err
}

// errUploadEnded ends the download when the upload no longer reads.
var errUploadEnded = errors.New("the upload has ended")

// startDownload returns the data of an original. end stops the download, and returns its own error.
func (r *Replicator) startDownload(ctx context.Context, m imageapi.Image) (_ io.Reader, end func() error) {
	ctx, cancel := context.WithCancelCause(ctx)
	data, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := r.download(ctx, r.from, m, true, w)
		w.CloseWithError(err)
		ended <- err
	}()
	return data, func() error {
		data.CloseWithError(errUploadEnded)
		cancel(errUploadEnded)
		if err := <-ended; !errors.Is(err, errUploadEnded) {
			return err
		}
		return nil
	}
}

// describeData returns what a download needs of a record. A node still sends this file if it converts the image later.
func describeData(m imageapi.Record) imageapi.Image {
	f := currentFile(m)
	algo, hash := f.SplitHash()
	return imageapi.Image{ID: m.Text("id"), Size: &f.Size, Checksum: &f.Checksum, HashAlgo: &algo, HashValue: &hash}
}

// download reads an image from the nearest nodes of a cloud, and compares its hash.
func (r *Replicator) download(
	ctx context.Context, from *cloud, m imageapi.Image, usesManifest bool, w io.Writer,
) (err error) {
	if *m.Size == 0 {
		return nil
	}
	from.CompressDownloads()
	c := pull.Config{
		Session: from.Session, Image: m, VerifyHash: true, Streams: 1, MaxNodes: 1, StallTimeout: r.StallTimeout,
		GiveUpTimeout: giveUpTimeout, Progress: func(int64) {},
	}
	if c.Nodes, err = from.listNodes(ctx); err != nil {
		return err
	}
	if usesManifest { // without a manifest, only the hash of the image is compared
		if c.Manifest, err = from.FetchManifest(ctx, m.ID, *m.Size); imageapi.CodeOf(err) == imageapi.NotAllowed {
			return err
		}
	}
	_, err = c.DownloadToWriter(ctx, w)
	return err
}
