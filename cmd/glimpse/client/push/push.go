package push

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// Config describes a push.
type Config struct {
	Session      *imageapi.Session
	Nodes        []imageapi.Node // nearest first, at least one
	Attributes   map[string]any  // of the image, optionally with "id"
	Store        string          // "" for the default store
	Stores       []string        // import the data into these stores; Store must be ""
	Imports      bool            // import the data also without Stores, into the default store
	Streams      int             // parallel connections for a File, if the node supports them
	StallTimeout time.Duration   // maximum time without any data sent
	Progress     func(bytes int64)
	Warn         func(text string) // learns why the push waits, or why Streams has no effect; may be nil

	// The data comes from URL, which the service itself reads, else from File, else from Stream.
	URL    string
	File   io.ReaderAt
	Size   int64 // of File; for Stream, an estimate or 0
	Stream io.Reader
	// Source is the regular file behind File or Stream, which must not change. It may be nil.
	Source *Source

	follows     imageapi.Record  // the newest build of the name; may be nil
	fileHashes  []image.FileHash // that Source had before the upload
	checkedName string           // by which the service judges the file at URL; "": no judgement
}

const (
	maxAttempts     = 3
	firstRetryDelay = 500 * time.Millisecond // doubles after each attempt
	createTimeout   = 20 * time.Second
	deleteTimeout   = 15 * time.Second
)

// Run creates the image and uploads the data. It returns the algorithm of the compared hash, or "" if there is none.
func (c Config) Run(ctx context.Context) (imageapi.Image, string, error) {
	_, hasID := c.Attributes["id"] // a deleted image keeps its id, so there is no second attempt
	for attempt := 0; ; attempt++ {
		m, err := c.createImage(ctx)
		if err != nil {
			return m, "", err
		}
		done, hashAlgo, err := c.storeData(ctx, m.ID, c.Nodes[attempt%len(c.Nodes)])
		if err == nil {
			return done, hashAlgo, nil
		}
		//mutate:false TestPushKeepsImageWithUnknownOutcome
		if isOutcomeUnknown(err) {
			return m, "", err
		}
		//mutate:replace TestFailedPushDeletesImage c.deleteImage(ctx, m.ID) => error(nil)
		if deleteErr := c.deleteImage(ctx, m.ID); deleteErr != nil {
			return m, "", explainRemains(err, m.ID, deleteErr)
		}
		if c.Store != "" && imageapi.StatusOf(err) >= 500 { // Apache turns an early refusal of Glance into 502
			if wrong := c.Session.CheckStore(ctx, c.Store); imageapi.CodeOf(wrong) == imageapi.Usage {
				err = imageapi.Errorf(imageapi.Failed, "%s", wrong)
			}
		}
		if ctx.Err() != nil || hasID || c.File == nil || attempt == maxAttempts-1 || imageapi.CodeOf(err) != imageapi.Unreachable {
			return m, "", err
		}
		c.Streams = 1 // a load balancer may have sent the parts to different nodes
	}
}

// createImage creates the image without data, with an id with which it can be found after a lost response.
func (c Config) createImage(ctx context.Context) (m imageapi.Image, err error) {
	a := maps.Clone(c.Attributes)
	if _, hasID := a["id"]; !hasID {
		a["id"], _ = swap.NewIDAfter(c.follows)
	}
	id := fmt.Sprint(a["id"])
	//mutate:false TestPushSurvivesLostAnswers
	if err := c.checkIDIsFree(ctx, id); err != nil {
		return m, err
	}
	lost := false
	err = imageapi.Retry(ctx, func() error {
		// An interrupt must not cancel this request, because the result would be unknown.
		//mutate:replace TestInterruptedCreateLeavesNoImage context.WithoutCancel(ctx) => ctx
		createCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createTimeout)
		defer cancel()
		m, err = c.Session.CreateImage(createCtx, a)
		if lost && imageapi.CodeOf(err) == imageapi.Failed { // an earlier attempt may have created it
			if there, showErr := c.Session.ShowImage(createCtx, id); showErr == nil {
				m, err = there, nil
			}
		}
		lost = lost || imageapi.CodeOf(err) == imageapi.Unreachable
		return err
	})
	//mutate:true TestPushSurvivesLostAnswers
	if err == nil || !lost {
		return m, err
	}
	if deleteErr := c.deleteImage(ctx, id); deleteErr != nil {
		err = fmt.Errorf("%w; could not delete image %s, which may exist: %w", err, id, deleteErr)
	}
	return m, err
}

// checkIDIsFree returns an error if the id of the user exists: createImage could take that image for its own.
func (c Config) checkIDIsFree(ctx context.Context, id string) error {
	if c.Attributes["id"] == nil {
		return nil
	}
	_, err := c.Session.ShowImage(ctx, id)
	switch imageapi.CodeOf(err) {
	case 0:
		return imageapi.Errorf(imageapi.Failed, "image %s exists already", id)
	case imageapi.NotFound:
		return nil
	}
	return err
}

// deleteImage deletes an image, even if ctx is cancelled.
func (c Config) deleteImage(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), deleteTimeout)
	defer cancel()
	//mutate:false cmd/glimpse/commands.TestInterruptedJobKeepsBuildThatAnotherHasShown
	if c.isFinishedByAnother(ctx, id) {
		return nil
	}
	if c.Attributes["protected"] == true { // if this fails, the deletion names the cause
		_ = c.Session.UpdateImage(ctx, imageapi.Record{"id": id, "protected": true}, imageapi.Record{"protected": false})
	}
	err := imageapi.Retry(ctx, func() error { return c.Session.DeleteImage(ctx, id) })
	if imageapi.CodeOf(err) == imageapi.NotFound {
		return nil
	}
	return err
}

func (c Config) storeData(ctx context.Context, id string, n imageapi.Node) (m imageapi.Image, hashAlgo string, err error) {
	if c.URL == "" {
		m, hashAlgo, err = c.uploadOnce(ctx, id, n)
		return m, hashAlgo, c.adviseImport(ctx, err)
	}
	m, err = c.importData(ctx, id, imageapi.Import{Method: "web-download", URL: c.URL, Stores: c.Stores, CheckedName: c.checkedName})
	return m, "", err
}

// stages reports whether an import follows the upload.
func (c Config) stages() bool { return c.Imports || len(c.Stores) > 0 }

// UploadTo is Run for an image that exists and has no data. If the upload fails, the image stays.
func (c Config) UploadTo(ctx context.Context, id string) (imageapi.Image, string, error) {
	return c.uploadOnce(ctx, id, c.Nodes[0])
}

// ErrTokenExpired reports a token that expired after a part of a stream was sent. The next upload has a new one.
var ErrTokenExpired = imageapi.Errorf(imageapi.NotAllowed, "the token expired during the upload, and standard input can't be read again; run the command again")

// uploadOnce sends the data to a node and checks the result.
func (c Config) uploadOnce(ctx context.Context, id string, n imageapi.Node) (m imageapi.Image, hashAlgo string, err error) {
	if target, ok := c.findNodeForParts(ctx); ok {
		u, err := c.uploadParts(ctx, id, target)
		switch {
		case u.acceptsPlainUpload(ctx, err):
		case err != nil && !u.mayHaveArrived():
			return m, "", err
		default:
			return c.finishUpload(ctx, id, "active", err, c.Size, u.digest)
		}
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	sending, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var stream io.Reader
	size := c.Size
	if c.File == nil {
		stream, size = cancelableReader(sending, c.Stream), -1
	}
	b := c.newBody(sending, id, stream, cancel)
	first := true
	begin := func() (*uploadBody, error) {
		if first {
			first = false
			return b, nil
		}
		if b.close() && c.File == nil {
			return nil, ErrTokenExpired
		}
		c.Progress(-b.count)
		b = c.newBody(sending, id, stream, cancel)
		return b, nil
	}
	defer func() {
		b.close()
		if err != nil {
			c.Progress(-b.count)
		}
	}()
	isSent, uploadErr := c.sendData(sending, id, n, size, begin, &readers)
	b.close()
	if uploadErr != nil && (!b.complete || !isSent) {
		return m, "", uploadErr
	}
	expected := "active"
	if c.stages() {
		expected = "uploading"
	}
	return c.finishUpload(ctx, id, expected, uploadErr, b.count, b.hash.Sum(nil))
}

// sendData sends the data in one request: compressed if that helps and the service accepts it, else plain. isSent is
// false if the end of the data has not left. The goroutines in readers end with ctx.
func (c Config) sendData(
	ctx context.Context, id string, n imageapi.Node, size int64, begin func() (*uploadBody, error),
	readers *sync.WaitGroup,
) (isSent bool, err error) {
	var rest io.Reader // of a stream that a refused request has begun to read
	if c.mayCompress(ctx, n) {
		u := c.newZstdUpload(id, n, size, readers)
		if err := u.send(ctx, begin); !u.allowsPlainUpload(ctx, err) {
			return u.isComplete, err
		}
		if c.File == nil {
			rest = u.wholeStream()
		}
	}
	beginPlain := func() (data io.Reader, err error) {
		if data, rest = rest, nil; data != nil {
			return data, nil
		}
		return begin()
	}
	if c.stages() {
		return true, c.Session.StageData(ctx, n.URL, id, beginPlain, size)
	}
	return true, c.Session.UploadData(ctx, n.URL, id, c.Store, beginPlain, size)
}

// finishUpload checks the image after all data was sent. The image should then get the status expected.
func (c Config) finishUpload(ctx context.Context, id, expected string, uploadErr error, sent int64, digest []byte) (m imageapi.Image, hashAlgo string, err error) {
	if !mayHaveSucceeded(uploadErr) || uploadErr != nil && ctx.Err() != nil {
		return m, "", uploadErr
	}
	known, hashes := "the service has confirmed the upload of image "+id, c.fileHashes
	if uploadErr != nil {
		known = fmt.Sprintf("all data of image %s was sent without a confirmation (%v)", id, uploadErr)
	}
	if digest != nil {
		hashes = append(slices.Clip(hashes), image.FileHash(fmt.Sprintf("sha512:%x", digest)))
	}
	if err := c.Source.confirmUnchanged(ctx, hashes); err != nil {
		return m, "", err
	}
	if m, err = c.awaitImage(ctx, id, known, uploadErr == nil); err != nil {
		return m, "", adviseOnUpload(err, expected, digest)
	}
	if uploadErr != nil && m.Status != expected && m.Status != "deactivated" {
		return m, "", uploadErr
	}
	if c.stages() {
		if m.Size != nil && *m.Size != sent { // after a conversion, the record has another size
			return m, "", imageapi.Errorf(imageapi.WrongData, "the service has staged %d of %d bytes", *m.Size, sent)
		}
		if m, err = c.importData(ctx, id, imageapi.Import{Method: "glance-direct", Stores: c.Stores}); err != nil {
			return m, "", adviseOnUpload(err, "active", digest)
		}
	}
	hashAlgo, err = c.verifyHash(ctx, m, sent, digest)
	if err != nil && imageapi.CodeOf(err) != imageapi.WrongData { // the file can't be read again
		err = unknownOutcomeError{id, known, err}
	}
	return m, hashAlgo, err
}

// verifyHash compares the image's record with the data that was sent. It returns the algorithm of the hash.
func (c Config) verifyHash(ctx context.Context, m imageapi.Image, sent int64, digest []byte) (string, error) {
	p := imageapi.NewVerifier(m)
	format, hasFormat := c.Attributes["disk_format"].(string)
	if m.IsConverted(format) || c.stages() && hasFormat && m.DiskFormat != nil && *m.DiskFormat != format {
		p = imageapi.NewUploadVerifier(m)
	} else if m.Size == nil || *m.Size != sent {
		return "", imageapi.Errorf(imageapi.WrongData, "the size in the image's record differs from the %d bytes that were sent", sent)
	}
	switch {
	case p.Algo == "sha512" && digest != nil:
		return p.Algo, p.Compare(digest)
	case !p.HasHash() || c.File == nil:
		return "", nil
	}
	if _, err := io.Copy(p, &contextReader{ctx, io.NewSectionReader(c.File, 0, c.Size)}); err != nil {
		return "", err
	}
	return p.Finish()
}
