package importing

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"

	"glimpse/proxy/importing/plugins"
	"glimpse/proxy/operations"
	"glimpse/registry"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

// execute does the steps of a task that the record does not show as complete. It can be called again after an outage.
func (s *Service) execute(ctx context.Context, j *job) error {
	j.copied.Store(0)
	p := j.parameters()
	m, err := s.loadImage(ctx, j)
	switch {
	case err != nil:
		return err
	case j.Attempts > maxAttempts:
		return errAttempts
	}
	//mutate:false TestLostStagedDataFailsTheImport
	if m.Status == image.Importing { // its locations come from the staging, or from an earlier attempt
		if err := s.cfg.Operations.CheckPresent(ctx, m); err != nil {
			return err
		}
	}
	missing := s.missingStores(m, p)
	if j.NeedsToken && j.Attempts > 1 && len(missing) > 0 {
		return errNoToken
	}
	var last atomic.Pointer[error] // of a store that may fail
	add := func(ctx context.Context, store string, turn <-chan struct{}) error {
		failed, err := s.tryStore(ctx, j, p, store, turn)
		if failed != nil {
			last.Store(&failed)
		}
		return err
	}
	for len(missing) > 0 && (len(m.Locations) == 0 || isRaw(m)) { // only one store gets the data from the source
		if err := add(ctx, missing[0], nil); err != nil {
			return err
		}
		if missing = missing[1:]; len(missing) == 0 {
			break
		}
		if m, err = s.loadImage(ctx, j); err != nil {
			return err
		}
	}
	var obstacle error // why the image can't become a raw disk
	if p.method == CopyImage && s.cfg.Operations.StoresDisk(m, missing) {
		obstacle = s.copyAsDisk(ctx, j, m, missing)
		if _, isOutage := errors.AsType[*registry.DatabaseOutage](obstacle); obstacle == nil || isOutage {
			return obstacle
		}
	}
	if err := s.addInOrder(ctx, missing, add); err != nil {
		return err
	}
	if m, err = s.loadImage(ctx, j); err != nil {
		return err
	}
	if failed := last.Load(); failed != nil && len(s.missingStores(m, p)) == len(p.stores) {
		return *failed // no store has the image
	}
	if p.method == GlanceDirect {
		s.renameStaged(ctx, m, p)
	}
	if obstacle != nil {
		s.cfg.Operations.NoteObstacle(ctx, m.ID, obstacle)
	}
	return nil
}

// copyAsDisk converts an image and adds all stores in one step. So a task that fails has not converted the image.
func (s *Service) copyAsDisk(ctx context.Context, j *job, m image.Image, stores []string) error {
	return s.cfg.Operations.CopyAsDisk(ctx, operations.Upload{Image: m, Token: j.token}, stores, operations.CopyOptions{
		Progress: j.progress,
		Change: func(m *image.Image) error {
			if m.Properties[lockProperty] != j.ID {
				return image.Errorf(image.Gone, "Another service has taken over the image.")
			}
			setImporting(m, nil)
			return nil
		},
	})
}

// addInOrder calls add for several stores at the same time. The turn of a store comes when all stores before it are
// done, so the image lists its stores in the order of the request, as in Glance.
func (s *Service) addInOrder(ctx context.Context, stores []string, add func(context.Context, string, <-chan struct{}) error) error {
	copies, copying := errgroup.WithContext(ctx)
	copies.SetLimit(s.cfg.MaxParallelStores)
	next := make(chan struct{})
	close(next)
	for _, store := range stores {
		turn, done := next, make(chan struct{})
		next = done
		copies.Go(func() error {
			defer close(done)
			err := add(copying, store, turn)
			if err == nil { // a store that the import can do without may have failed before its turn
				<-turn
			}
			return err
		})
	}
	return copies.Wait()
}

// renameStaged gives the data Glance's name where the staging has prevented that: it could not know whether the import
// keeps its object, or a node of 0.3.0 has done it. The import also succeeds without the name.
func (s *Service) renameStaged(ctx context.Context, m image.Image, p parameters) {
	for _, l := range m.Locations {
		store := s.cfg.Operations.Stores().NameOf(l)
		if !slices.Contains(p.stores, store) || !s.cfg.Operations.NeedsRename(m, l) {
			continue
		}
		if err := s.cfg.Operations.Rename(ctx, m, l, nil); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("imported data keeps a random name: run glimpse store rename", "image", m.ID, "store", store, "error", err)
		}
	}
}

// tryStore writes the image to one store. failed is an error after which the import can continue.
func (s *Service) tryStore(ctx context.Context, j *job, p parameters, store string, turn <-chan struct{}) (failed, err error) {
	if ctx.Err() != nil { // another store has failed
		return nil, context.Cause(ctx)
	}
	if err = s.addStore(ctx, j, p, store, turn); err == nil {
		return nil, nil
	}
	if _, gone := s.loadImage(ctx, j); image.KindOf(gone) == image.Gone {
		return nil, gone
	}
	var outage *registry.DatabaseOutage
	if ctx.Err() != nil || errors.As(err, &outage) {
		return nil, err
	}
	err = s.noteFailure(ctx, j, store, err)
	var source sourceError
	if p.mustSucceed || errors.As(err, &source) {
		return nil, err
	}
	s.cfg.Log.Warn("a store could not get an image: the import continues without it", "image", j.ImageID, "store", store, "error", err)
	return err, nil
}

// loadImage returns the current record. The error is Gone if the image is deleted or locked by another task.
func (s *Service) loadImage(ctx context.Context, j *job) (image.Image, error) {
	m, err := s.cfg.Registry.Get(ctx, j.ImageID)
	switch {
	case image.KindOf(err) == image.NotFound:
		return m, errDeleted
	case err != nil:
		return m, err
	case m.Properties[lockProperty] != j.ID:
		return m, image.Errorf(image.Gone, "Another service has taken over the image.")
	}
	return m, nil
}

// missingStores returns the destinations that do not have the final data.
func (s *Service) missingStores(m image.Image, p parameters) []string {
	if isRaw(m) {
		return p.stores
	}
	return slices.DeleteFunc(slices.Clone(p.stores), func(id string) bool { return len(s.cfg.Operations.Stores().In(m, id)) > 0 })
}

// isRaw reports whether the image has only staged data that must still be converted or verified: it has no hash yet.
func isRaw(m image.Image) bool {
	return m.Status == image.Importing && len(m.Locations) > 0 && m.HashValue == nil
}

// addStore writes the image to one store: to the first one from the import's source, to the others as copies.
func (s *Service) addStore(ctx context.Context, j *job, p parameters, store string, turn <-chan struct{}) error {
	m, err := s.loadImage(ctx, j)
	if err != nil {
		return err
	}
	if len(m.Locations) == 0 || isRaw(m) {
		return s.importData(ctx, j, p, m, store)
	}
	err = s.cfg.Operations.CopyImport(ctx, operations.Upload{Image: m, Store: store, Token: j.token}, operations.CopyOptions{
		Progress: j.progress,
		Change:   func(m *image.Image) error { removeImporting(m, store); return nil },
		Turn:     turn,
	})
	if errors.Is(err, operations.ErrHasIt) { // a node that has lost the lease was faster
		return nil
	}
	return err
}

func (j *job) progress(bytes int) { j.copied.Add(int64(bytes)) }

// noteFailure adds the store to os_glance_failed_import. It returns err.
func (s *Service) noteFailure(ctx context.Context, j *job, store string, err error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
	defer cancel()
	_, uerr := s.cfg.Registry.Update(ctx, j.ImageID, func(m *image.Image) error {
		if m.Properties[lockProperty] == j.ID {
			removeImporting(m, store)
			addFailed(m, store)
		}
		return nil
	})
	if uerr != nil && image.KindOf(uerr) != image.NotFound {
		s.cfg.Log.Warn("the failure of a store could not be noted in the image", "image", j.ImageID, "store", store, "error", uerr)
	}
	return err
}

// importData reads the data from the source of the import and stores it as the first location.
func (s *Service) importData(ctx context.Context, j *job, p parameters, m image.Image, store string) error {
	expected, err := m.ExpectedHash()
	if err != nil {
		return sourceError{err}
	}
	d, err := s.open(ctx, j, p, plugins.Data{Image: m, Size: -1, Expected: expected})
	if err != nil {
		return sourceError{err}
	}
	u := operations.Upload{Image: d.Image, Announced: d.Size, Store: store, Stores: p.stores, Token: j.token, Progress: j.progress}
	//mutate:delete TestExpectedHashIsCheckedOnEveryWay
	u.Expected = d.Expected
	body, write := &countingBody{ReadCloser: d.Body, job: j}, s.cfg.Operations.ImportDisk
	if d.Body != nil {
		defer body.Close()
		u.Body, u.Interrupt, write = body, func() { _ = body.ReadCloser.Close() }, s.cfg.Operations.Import
	}
	_, err = write(ctx, u, func(stored *image.Image, a registry.Activation) error {
		if stored.Properties[lockProperty] != j.ID {
			return image.Errorf(image.Gone, "Another service has taken over the image.")
		}
		if !sameFormats(*stored, m) { // the data was checked for the old ones
			return image.Errorf(image.Conflict, "The disk_format or container_format has changed during the import.")
		}
		applyChanges(stored, m, d.Image)
		setData(stored, a)
		stored.SetVerifiedHash(expected)
		stored.Locations = []image.Location{{URL: a.URL, Metadata: a.Metadata, Status: string(image.Active)}}
		removeImporting(stored, store)
		if !p.mustSucceed {
			return stored.SetStatus(image.Active)
		}
		return nil
	})
	if err != nil && (body.failed || image.KindOf(err) == image.Unsupported || errors.Is(err, image.ErrUnexpectedHash)) {
		return sourceError{err}
	}
	if err == nil {
		s.cfg.Operations.DeleteRemoved(ctx, m, m.Locations)
	}
	return err
}

// sourceError is an error of the source of an import. It does not help to try another store.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// open opens the source and runs the plugins. The result has no Body if the stores get the raw disk in staged data.
func (s *Service) open(ctx context.Context, j *job, p parameters, d plugins.Data) (plugins.Data, error) {
	m := d.Image
	var err error
	switch p.method {
	case GlanceDirect:
		//mutate:true TestExpectedHashIsCheckedOnEveryWay
		if d.Expected == m.VerifiedHash() { // by the staging
			d.Expected = ""
		}
		//mutate:replace TestExpectedHashIsCheckedOnEveryWay d.Expected == "" && =>
		if d.Expected == "" && !s.cfg.Plugins.NeedsData() && s.cfg.Operations.StoresDisk(m, p.stores) {
			break
		}
		d.Body, d.Size, err = s.cfg.Operations.OpenVerified(ctx, m)
	case WebDownload:
		d.Body, d.Size, err = s.cfg.Fetcher.Open(ctx, p.uri, http.Header{})
	case GlanceDownload:
		r, rerr := s.cfg.Remote.Open(ctx, j.token, p.remote.Region, p.remote.Interface, p.remote.ImageID)
		if err = rerr; err == nil {
			d.Body, d.Size, d.Image = r.Body, r.Size, m.Clone()
			d.Image.DiskFormat, d.Image.ContainerFormat = &r.DiskFormat, &r.ContainerFormat
			maps.Copy(d.Image.Properties, r.Properties)
		}
	default:
		err = image.Errorf(image.Invalid, "This version does not know the import method '%.64s'.", string(p.method))
	}
	if err != nil {
		return d, err
	}
	return s.applyPlugins(ctx, m, d, j.Roles)
}

// applyPlugins runs the plugins. before is the stored record, which limits the changes. d may lack an unneeded Body.
func (s *Service) applyPlugins(ctx context.Context, before image.Image, d plugins.Data, roles []string) (plugins.Data, error) {
	d, err := s.cfg.Plugins.Apply(ctx, d, roles)
	if err != nil {
		return d, err
	}
	if err := image.ValidateChange(before, d.Image, s.cfg.Limits); err != nil {
		if d.Body != nil {
			_ = d.Body.Close() // nothing was read from it
		}
		return d, err
	}
	return d, nil
}

// countingBody counts the bytes and remembers whether a read has failed.
type countingBody struct {
	io.ReadCloser
	job    *job
	failed bool
}

func (b *countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.job.progress(n)
	b.failed = b.failed || err != nil && !errors.Is(err, io.EOF)
	return n, err
}
