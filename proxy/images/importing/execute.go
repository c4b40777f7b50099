package importing

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/formats/unpack"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"

	"golang.org/x/sync/errgroup"
)

// execute does the steps of a task that the record does not show as complete. It can be called again after an outage.
func (s *Service) execute(ctx context.Context, j *job) error {
	p := j.parameters()
	m, err := s.loadImage(ctx, j)
	j.imageName = m.Name
	switch {
	case err != nil:
		return err
	case j.Attempts > maxAttempts:
		return errAttempts
	}
	//mutate:false TestLostStagedDataFailsTheImport
	if m.Status == image.Importing { // its locations come from the staging, or from an earlier attempt
		if err := s.cfg.Uploader.CheckPresent(ctx, m); s.isSiteAway(j, m, nil, err) {
			return s.waitForSite(ctx, j)
		} else if err != nil {
			return err
		}
	}
	missing := s.missingStores(m, p)
	if j.NeedsToken && j.Attempts > 1 && len(missing) > 0 {
		return errNoToken
	}
	if len(m.Locations) == 0 || isRaw(m) {
		if err := s.obtainData(ctx, j, p); err != nil {
			return err
		}
	}
	for {
		next, err := s.plan(ctx, j, p)
		switch {
		case err != nil:
			return err
		case next.failure != nil:
			return next.failure
		case next.parked:
			return errParked
		case len(next.convert) > 0:
			err = s.copyAsDisk(ctx, j, next.convert)
		case len(next.write) > 0:
			err = s.writeAsUser(ctx, j, p, next.write)
		default:
			return s.renameStaged(ctx, j, p)
		}
		if err != nil {
			return err
		}
	}
}

// obtainData writes the data from the source of the import to one store. The others get copies. The stores that this node
// reaches come first, so that an absent site delays nothing.
func (s *Service) obtainData(ctx context.Context, j *job, p parameters) (err error) {
	if err := s.takeSlot(ctx, j); err != nil {
		return err
	}
	if len(p.stores) > 1 {
		if err := s.reserveOrder(ctx, j, p.stores); err != nil {
			return err
		}
	}
	isFar := func(store string) bool { return !s.cfg.Uploader.CanWrite([]string{store}) }
	near := slices.DeleteFunc(slices.Clone(p.stores), isFar)
	far := slices.DeleteFunc(slices.Clone(p.stores), func(store string) bool { return !isFar(store) })
	var failed error
	waits := false
	for _, store := range append(near, far...) {
		if failed, err = s.tryStore(ctx, j, p, store); failed == nil {
			return err
		}
		waits = waits || errors.Is(failed, errSiteAway)
	}
	if waits {
		return s.waitForSite(ctx, j)
	}
	return failed
}

// errSiteAway says that a store may still get the image after an outage.
var errSiteAway = errors.New("a site is away")

// isSiteAway reports whether an outage between zones has ended the work of a task, and the task can wait for its end.
func (s *Service) isSiteAway(j *job, m image.Image, stores []string, cause error) bool {
	//mutate:replace TestTokenServesOnlyItsOwnRequest !j.NeedsToken => true
	mayWait := !j.NeedsToken && time.Since(j.CreatedAt) <= s.cfg.Patience
	//mutate:replace TestMissingFolderIsNoAbsentSite && !backends.IsFolderFault(cause) =>
	isAway := errors.Is(cause, backends.ErrUnavailable) && !backends.IsFolderFault(cause)
	return mayWait && isAway && s.involvesZones(m, stores)
}

// waitForSite parks a task, and returns errParked. The pauses grow, because each try may begin a download.
func (s *Service) waitForSite(ctx context.Context, j *job) error {
	_, _, err := s.cfg.Registry.UpdateImports(ctx, j.ImageID, func(x *registry.Imports) error {
		parkTask(x, j, min(max(time.Since(j.CreatedAt)/8, 2*s.cfg.Poll), maxOutagePause))
		return nil
	})
	return cmp.Or(err, errParked)
}

// copyAsDisk converts an image and adds all stores in one step. So a task that fails has not converted the image. If the image
// can't become a raw disk, the stores get its file.
func (s *Service) copyAsDisk(ctx context.Context, j *job, stores []string) error {
	if err := s.takeSlot(ctx, j); err != nil {
		return err
	}
	m, err := s.loadImage(ctx, j)
	if err != nil {
		return err
	}
	j.copied.Store(0) // an earlier try has left no data
	obstacle := s.cfg.Copier.CopyAsDisk(ctx, operations.Upload{Image: m, Token: j.token}, stores, operations.CopyOptions{
		Progress: j.progress,
		Change: func(m *image.Image) error {
			//mutate:false TestConversionNeedsLockAndWaitsForSite
			if m.Properties[lockProperty] != j.ID {
				return errTakenOver
			}
			removeImporting(m, stores...)
			return nil
		},
	})
	if _, isOutage := errors.AsType[*registry.DatabaseOutage](obstacle); obstacle == nil || isOutage || ctx.Err() != nil {
		return obstacle
	}
	if s.isUploadOver(obstacle, stores...) {
		return errUploadOver
	}
	if s.isSiteAway(j, m, stores, obstacle) { // Ceph could not clone the file
		return s.waitForSite(ctx, j)
	}
	// Another copy has ended meanwhile. The next try converts that copy too.
	sameRow := func(a, b image.Location) bool { return a.ID == b.ID }
	if now, err := s.loadImage(ctx, j); err != nil || !slices.EqualFunc(now.Locations, m.Locations, sameRow) {
		return err
	}
	j.triedDisk = true
	s.cfg.Copier.NoteObstacle(ctx, m.ID, obstacle)
	return nil
}

// writeAsUser copies the image to stores with accounts of users, at the same time. No other node has the token.
func (s *Service) writeAsUser(ctx context.Context, j *job, p parameters, stores []string) error {
	//mutate:false TestTokenServesOnlyItsOwnRequest
	if j.Resumed {
		return errNoToken
	}
	if err := s.takeSlot(ctx, j); err != nil {
		return err
	}
	copies, copying := errgroup.WithContext(ctx)
	copies.SetLimit(s.cfg.MaxParallelStores)
	for _, store := range stores {
		copies.Go(func() error { _, err := s.tryStore(copying, j, p, store); return err })
	}
	return copies.Wait()
}

// renameStaged gives the data Glance's name where the staging has prevented that: it could not know whether the import
// keeps its object, or the stored data has a random name. The import also succeeds without the name.
func (s *Service) renameStaged(ctx context.Context, j *job, p parameters) error {
	if p.method != GlanceDirect {
		return nil
	}
	m, err := s.loadImage(ctx, j)
	for _, l := range m.Locations {
		store := s.cfg.Stores.NameOf(l)
		if !slices.Contains(p.stores, store) || !s.cfg.Copier.NeedsRename(m, l) {
			continue
		}
		if err := s.cfg.Copier.Rename(ctx, m, l, nil); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("imported data keeps a random name: run glimpse store rename", "image", m.ID, "store", store, "error", err)
		}
	}
	return err
}

// tryStore writes the image to one store. failed is an error after which the import can continue.
func (s *Service) tryStore(ctx context.Context, j *job, p parameters, store string) (failed, err error) {
	if ctx.Err() != nil { // another store has failed
		return nil, context.Cause(ctx)
	}
	if err = s.addStore(ctx, j, p, store); err == nil {
		return nil, nil
	}
	m, gone := s.loadImage(ctx, j)
	if image.KindOf(gone) == image.Gone {
		return nil, gone
	}
	if ctx.Err() != nil || errors.As(err, new(*registry.DatabaseOutage)) {
		return nil, err
	}
	if s.isUploadOver(err, store) {
		return nil, errUploadOver
	}
	if s.isSiteAway(j, m, []string{store}, err) {
		return errSiteAway, nil
	}
	if nerr := s.noteFailure(ctx, j, store, err); nerr != nil {
		return nil, nerr
	}
	if p.mustSucceed || errors.As(err, new(sourceError)) {
		return nil, err
	}
	s.cfg.Log.Warn("a store could not get an image: the import continues without it", "image", j.ImageID, "store", store, "error", err)
	return err, nil
}

// isUploadOver reports whether the registry has ended or refused an upload. Only a read-only store answers Gone too.
func (s *Service) isUploadOver(err error, stores ...string) bool {
	return image.KindOf(err) == image.Gone && !errors.Is(err, errTakenOver) &&
		!slices.ContainsFunc(stores, func(id string) bool {
			st := s.cfg.Stores.ByID(id)
			return st != nil && st.ReadOnly
		})
}

// loadImage returns the current record. The error is Gone if the image is deleted, or if another import has taken it over. Only
// active images have tasks that share the lock; plan checks it for them.
func (s *Service) loadImage(ctx context.Context, j *job) (image.Image, error) {
	m, err := s.cfg.Registry.Get(ctx, j.ImageID)
	switch {
	case image.KindOf(err) == image.NotFound:
		return m, errDeleted
	case err != nil:
		return m, err
	case m.Status != image.Active && m.Status != image.Deactivated && m.Properties[lockProperty] != j.ID:
		return m, errTakenOver
	}
	return m, nil
}

// missingStores returns the destinations that do not have the final data.
func (s *Service) missingStores(m image.Image, p parameters) []string {
	if isRaw(m) {
		return p.stores
	}
	return slices.DeleteFunc(slices.Clone(p.stores), func(id string) bool { return len(s.cfg.Stores.In(m, id)) > 0 })
}

// isRaw reports whether the image has only staged data that must still be converted or verified: it has no hash yet.
func isRaw(m image.Image) bool {
	return m.Status == image.Importing && len(m.Locations) > 0 && m.HashValue == nil
}

// addStore writes the image to one store: to the first one from the import's source, to the others as copies.
func (s *Service) addStore(ctx context.Context, j *job, p parameters, store string) error {
	m, err := s.loadImage(ctx, j)
	if err != nil {
		return err
	}
	if len(m.Locations) == 0 || isRaw(m) {
		err := s.importData(ctx, j, p, m, store, false)
		//mutate:false TestRootFileSystemIsImportedUnlessCut
		if errors.Is(err, unpack.ErrOtherFile) {
			err = s.importData(ctx, j, p, m, store, true)
		}
		j.sizes.Store(store, j.copied.Load())
		return err
	}
	if m.Size != nil {
		j.sizes.Store(store, *m.Size)
	}
	err = s.cfg.Copier.CopyImport(ctx, operations.Upload{Image: m, Store: store, Token: j.token}, operations.CopyOptions{
		Progress: j.progress,
		Change:   func(m *image.Image) error { removeImporting(m, store); return nil },
	})
	if errors.Is(err, operations.ErrHasIt) { // a node that has lost the lease was faster
		return nil
	}
	return err
}

func (j *job) progress(bytes int) { j.copied.Add(int64(bytes)) }

// noteFailure adds the store to os_glance_failed_import, unless another service has taken over the image.
func (s *Service) noteFailure(ctx context.Context, j *job, store string, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
	defer cancel()
	_, _, err := s.cfg.Registry.UpdateImports(ctx, j.ImageID, func(x *registry.Imports) error {
		//mutate:false TestRunWithoutLeaseLeavesImportToItsSuccessor
		if err := j.checkLease(x); err != nil {
			return err
		}
		if x.Image != nil && x.Task(x.Image.Properties[lockProperty]) != nil {
			failStore(x, store, userMessage(cause))
		}
		return nil
	})
	return err
}

// importData reads the data from the source of the import and stores it as the first location.
func (s *Service) importData(ctx context.Context, j *job, p parameters, m image.Image, store string, isOtherFile bool) error {
	j.copied.Store(0)
	expected, err := m.ExpectedHash()
	if err != nil {
		return sourceError{err}
	}
	d, err := s.open(ctx, j, p, plugins.Data{Image: m, Name: fileName(p, m), Size: -1, Expected: expected, IsOtherFile: isOtherFile})
	if err != nil {
		return sourceError{err}
	}
	u := operations.Upload{Image: d.Image, Announced: d.Size, Store: store, Stores: p.stores, Token: j.token, Progress: j.progress}
	//mutate:delete TestExpectedHashIsCheckedOnEveryWay
	u.Expected = d.Expected
	// An image of another region has no data if it points to volumes.
	u.MustBeWhole = d.MustBeWhole || p.method == WebDownload || p.method == GlanceDownload && d.Size != 0
	body, write := &countingBody{ReadCloser: d.Body, job: j}, s.cfg.Copier.ImportDisk
	if d.Body != nil {
		defer body.Close()
		u.Body, u.Interrupt, write = body, func() { _ = body.ReadCloser.Close() }, s.cfg.Uploader.Import
	}
	_, err = write(ctx, u, func(stored *image.Image, a registry.Activation) error {
		if stored.Properties[lockProperty] != j.ID {
			return errTakenOver
		}
		if !sameFormats(*stored, m) { // the data was checked for the old ones
			return image.Errorf(image.Conflict, "The disk_format or container_format has changed during the import.")
		}
		applyChanges(stored, m, d.Image)
		//mutate:false TestCheckedFileIsJudgedBeforeImageIsActive
		if d.IsMisnamed {
			withhold(stored)
		}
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
		s.cfg.Deleter.DeleteRemoved(ctx, m, m.Locations)
	}
	return err
}

// fileName returns the name of the imported file. Without a URL, the name of the image is the best guess.
func fileName(p parameters, m image.Image) string {
	if u, err := url.Parse(p.uri); err == nil && strings.Trim(u.Path, "/") != "" {
		return path.Base(u.Path)
	}
	if m.Name == nil {
		return ""
	}
	return *m.Name
}

// sourceError is an error of the source of an import. It does not help to try another store.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// open opens the source and runs the plugins. The result has no Body if the stores get the raw disk in staged data.
func (s *Service) open(ctx context.Context, j *job, p parameters, d plugins.Data) (plugins.Data, error) {
	m := d.Image
	var err error
	var wait meter.Wait
	if p.method != GlanceDirect {
		wait = meter.Begin(ctx, meter.ImportSource)
	}
	switch p.method {
	case GlanceDirect:
		//mutate:true TestExpectedHashIsCheckedOnEveryWay
		if d.Expected == m.VerifiedHash() { // by the staging
			d.Expected = ""
		}
		//mutate:replace TestExpectedHashIsCheckedOnEveryWay d.Expected == "" && =>
		if d.Expected == "" && !s.cfg.Plugins.NeedsData() && s.cfg.Uploader.StoresDisk(m, p.stores) {
			break
		}
		d.Body, d.Size, err = s.cfg.Copier.OpenVerified(ctx, m)
	case WebDownload:
		d.Body, d.Size, err = s.cfg.Fetcher.OpenExpecting(ctx, p.uri, d.Expected)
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
	if wait.End(); err != nil {
		return d, err
	}
	if p.method != GlanceDirect {
		d.Body = meter.Of(ctx).Reader(d.Body, meter.ImportSource)
	}
	//mutate:false TestCheckedFileIsJudgedBeforeImageIsActive
	if p.method == WebDownload && p.checkedName != "" {
		return s.applyPluginsAndJudge(ctx, d, p.checkedName, j.Roles)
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
