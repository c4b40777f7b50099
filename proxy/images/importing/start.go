package importing

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"time"
	"uuid"

	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// errLockChanged says that another request has changed the lock since it was checked.
var errLockChanged = errors.New("the lock has changed")

// maxLockChanges limits how often a request begins again because of other requests.
const maxLockChanges = 20

// Import checks the request, locks the image and starts a task. It returns no task if all
// stores have the image already. A copy joins the running copies of the image. The caller has checked the permission. Errors have these
// kinds:
//
//   - Invalid: the method, its parameters or the URL are not allowed
//   - Conflict: the image has the wrong status, another import runs, or a store is unknown
//   - Unsupported: staged data does not have the format of the image
//   - TooLarge: a quota of the project does not allow the import, or too many of its imports wait
func (s *Service) Import(ctx context.Context, r Request) (registry.Task, error) {
	if err := s.checkMethod(&r); err != nil {
		return registry.Task{}, err
	}
	if s.sharesTask(r) {
		return registry.Task{}, s.equal.run(ctx, r, func() error { _, err := s.accept(ctx, r); return err })
	}
	return s.accept(ctx, r)
}

func (s *Service) accept(ctx context.Context, r Request) (registry.Task, error) {
	for try := 1; ; try++ {
		task, err := s.tryImport(ctx, r)
		if !errors.Is(err, errLockChanged) || r.Method != CopyImage || try == maxLockChanges {
			return task, err
		}
	}
}

func (s *Service) tryImport(ctx context.Context, r Request) (registry.Task, error) {
	m, err := s.cfg.Registry.Get(ctx, r.Image.ID) // the caller's record may come from a cache
	if err != nil {
		return registry.Task{}, err
	}
	r.Image = m
	s.findStores(ctx, r)
	if err := CheckImage(m, r.Method); err != nil {
		return registry.Task{}, err
	}
	found, err := s.checkLock(ctx, r)
	if err != nil {
		return registry.Task{}, err
	}
	stores, refused, err := s.destinations(r)
	if err != nil || len(stores) == 0 {
		return registry.Task{}, err
	}
	isEqual := func(c openCopy) bool { return c.MustSucceed == r.MustSucceed && slices.Equal(c.Stores, stores) }
	if found.Shared && len(refused) == 0 && s.sharesTask(r) && slices.ContainsFunc(found.Copies, isEqual) {
		return registry.Task{}, nil
	}
	var running []string // the stores of the tasks that the request joins
	if found.Shared {
		running = listed(m, importingProperty)
	}
	added := slices.DeleteFunc(slices.Clone(stores), func(id string) bool { return slices.Contains(running, id) })
	if len(added) == 0 && found.Tasks >= maxJoined {
		return registry.Task{}, nil
	}
	if err := s.checkRoom(ctx, m, r.Method, len(running), len(added)); err != nil {
		return registry.Task{}, err
	}
	j := s.newJob(r, stores)
	//mutate:replace TestWorkOfZonesIsMarkedForAllNodes found.Shared || s.involvesZones(m, stores) => false
	if found.Shared || s.involvesZones(m, stores) {
		j.Node = sinceCopyJobs
	}
	if found.Holder != "" && !found.Shared {
		j.Preempted = &registry.Task{ID: found.Holder, Message: "Expired lock preempted", ExpiresAt: s.taskExpiry()} // Glance's text
	}
	lock := lockRequest{Task: j.ID, Method: r.Method, Found: found, Stores: stores, Refused: refused}
	if r.Method == GlanceDirect {
		return s.importStaged(ctx, j, m, lock.apply)
	}
	if r.Method == CopyImage && (j.Node == "" || s.cfg.Uploader.StoresDisk(m, stores)) { // only jobs read through the cache
		reader, err := s.cfg.Uploader.FindReader(ctx, m)
		if err != nil {
			return registry.Task{}, err
		}
		j.Node = cmp.Or(reader, j.Node)
	}
	if s.runsAnywhere(j.TaskRun) && s.cfg.Delegate.HasDelegate(ctx) {
		return s.startOnDelegate(ctx, copyStart{j.TaskRun, lock})
	}
	return s.startWithLock(ctx, j, lock)
}

func (s *Service) startWithLock(ctx context.Context, j *job, lock lockRequest) (registry.Task, error) {
	return s.startTask(ctx, j, func(m *image.Image, _ registry.StagedUpload) error {
		if err := lock.apply(m); err != nil || lock.Method == CopyImage {
			return err
		}
		return m.SetStatus(image.Importing)
	})
}

// findStores makes this node know the stores of a request that other nodes have just recorded.
func (s *Service) findStores(ctx context.Context, r Request) {
	all := slices.Clone(r.Image.Locations)
	for _, store := range r.Stores {
		all = append(all, image.LocationIn(store, ""))
	}
	for _, l := range all {
		if s.cfg.Stores.Find(ctx, l) == nil {
			return
		}
	}
}

// checkRoom checks the limits for a request that adds some stores to the running ones.
func (s *Service) checkRoom(ctx context.Context, m image.Image, method Method, running, added int) error {
	//mutate:false TestJoiningNeedsNoRoom
	if added == 0 {
		return nil
	}
	if n, limit := len(m.Locations)+running+added, s.cfg.Limits.Locations; limit >= 0 && n > limit {
		return image.Errorf(image.TooLarge, "Image %s would have %d locations, the limit is %d.", m.ID, n, limit)
	}
	return s.checkQuota(ctx, m, method)
}

// newJob returns the job for a request. The description of the request has Glance's format.
func (s *Service) newJob(r Request, stores []string) *job {
	method := map[string]any{"name": string(r.Method)}
	switch r.Method {
	case WebDownload:
		method["uri"] = withoutCredentials(r.URI)
		if r.CheckedName != "" { // in the task, so that every node that runs it finds the name
			method[image.CheckFileField] = r.CheckedName
		}
	case GlanceDownload:
		method["glance_region"], method["glance_image_id"], method["glance_service_interface"] = r.Remote.Region, r.Remote.ImageID, r.Remote.Interface
	}
	req := map[string]any{"method": method}
	if r.AllStores {
		req["all_stores"] = true
	}
	if len(r.Stores) > 0 {
		req["stores"] = r.Stores
	}
	if !r.MustSucceed {
		req["all_stores_must_succeed"] = false
	}
	return &job{
		ID: uuid.New().String(), Type: cmp.Or(r.TaskType, registry.TaskImageImport), Status: registry.TaskPending, Owner: r.Caller.ProjectID, ImageID: r.Image.ID,
		UserID: r.Caller.UserID, RequestID: r.Caller.RequestID, Input: map[string]any{"image_id": r.Image.ID, "import_req": req, "backend": stores},
		Roles:      r.Caller.Roles,
		NeedsToken: r.Method == GlanceDownload || withoutCredentials(r.URI) != r.URI || s.needsToken(r.Image, stores, r.Method != CopyImage),
		token:      r.Caller.Token, uri: r.URI, began: time.Now(),
	}
}

func withoutCredentials(uri string) string {
	u, err := url.Parse(uri)
	if err != nil || u.User == nil {
		return uri
	}
	u.User = url.User("***")
	return u.String()
}

// importStaged makes staged data a location of the image, and the image active if nothing is left to do.
func (s *Service) importStaged(ctx context.Context, j *job, m image.Image, lock func(*image.Image) error) (registry.Task, error) {
	up, err := s.cfg.Registry.StagedUpload(ctx, j.ImageID)
	if err != nil {
		if image.KindOf(err) == image.NotFound {
			err = image.Errorf(image.Conflict, "The upload of the data of image %s has not ended yet, or a Glance has staged the data and this service can't reach it. Try again later, send the import to that Glance, or delete the image and create it again.", j.ImageID)
		}
		return registry.Task{}, err
	}
	p := j.parameters()
	after, err := s.prepareStaged(ctx, j, m, up, p.stores)
	if err != nil {
		return registry.Task{}, err
	}
	// Otherwise the task looks for the object, on a node that can reach it, and fails without it.
	present, err := s.cfg.Uploader.IsStagedPresent(ctx, up)
	if err != nil {
		return registry.Task{}, err
	}
	rest := slices.DeleteFunc(slices.Clone(p.stores), func(id string) bool { return id == up.Store })
	isDestination := len(rest) < len(p.stores)
	writes := after.rewrite || len(rest) > 0
	j.Staged, j.NeedsToken = up.Token, writes && s.needsToken(m, p.stores, after.rewrite)
	//mutate:replace TestLostStagedDataFailsTheImport present && =>
	complete := present && !writes && !s.cfg.Copier.NeedsRename(m, up.Location())
	if complete {
		s.succeed(j)
	} else if s.hasZone(up.Store) {
		j.Node = sinceCopyJobs
	}
	j.Node = cmp.Or(up.Activation.Node, j.Node) // the only node that can read the data
	return s.startTask(ctx, j, func(m *image.Image, up registry.StagedUpload) error {
		if err := lock(m); err != nil {
			return err
		}
		const expected = image.ExpectedHashProperty
		if !sameFormats(*m, after.image) || m.Properties[expected] != after.image.Properties[expected] {
			return image.Errorf(image.Conflict, "The image has changed meanwhile: try again.")
		}
		if err := m.SetStatus(image.Importing); err != nil {
			return err
		}
		m.Locations = append(m.Locations, image.Location{URL: up.URL, Metadata: up.Metadata, Status: string(image.Active)})
		m.Size = &up.Size
		m.SetVerifiedHash(after.verified)
		if after.rewrite {
			return nil // without hashes: the data is not the final one
		}
		setData(m, up.Activation)
		m.VirtualSize = after.virtual
		applyChanges(m, after.image, after.changed)
		setListed(m, importingProperty, rest)
		if complete {
			delete(m.Properties, lockProperty)
		}
		if complete || present && isDestination && !p.mustSucceed {
			return m.SetStatus(image.Active)
		}
		return nil
	})
}

// stagedPlan says how staged data becomes the data of its image.
type stagedPlan struct {
	image   image.Image // record before the plugins
	changed image.Image // record after the plugins
	virtual *int64      // size of the disk inside
	rewrite bool        // the data must be read, and perhaps converted
	// verified is the expected hash if the staging has shown that the data has it.
	verified image.FileHash
}

func (s *Service) prepareStaged(ctx context.Context, j *job, m image.Image, up registry.StagedUpload, stores []string) (stagedPlan, error) {
	p := stagedPlan{image: m, changed: m, rewrite: s.cfg.Plugins.NeedsData()}
	expected, err := m.ExpectedHash()
	if err != nil {
		return p, err
	}
	if expected == "" || operations.StagedHasHash(up, expected) {
		p.verified = expected
	}
	//mutate:replace TestExpectedHashIsCheckedOnEveryWay || p.verified != expected =>
	if p.rewrite = p.rewrite || p.verified != expected; p.rewrite {
		return p, nil
	}
	changed, err := s.applyPlugins(ctx, m, plugins.Data{Image: m, Size: up.Size}, j.Roles)
	if err != nil {
		return p, err
	}
	p.changed = changed.Image
	virtual, final, err := s.cfg.Uploader.CheckStaged(p.changed, up, stores)
	p.virtual, p.rewrite = virtual, !final
	return p, err
}

// startTask stores the task. It runs here if there is a free slot or if it needs the user's token, else on any node.
func (s *Service) startTask(ctx context.Context, j *job, fn func(*image.Image, registry.StagedUpload) error) (registry.Task, error) {
	if j.Status.Ended() {
		run, m, err := s.storeTask(ctx, j, false, fn)
		if err == nil {
			s.cfg.Locations.Share(ctx, m)
			s.cfg.Observe(j.parameters().method, true, time.Since(j.began))
		}
		return run.Task, err
	}
	here := slices.Contains([]string{"", sinceCopyJobs, s.cfg.NodeID}, j.Node) && s.canRun(j.TaskRun, j.NeedsToken || j.Staged != "")
	ready := s.isReady()
	switch {
	case j.NeedsToken && !here:
		return j.Task, image.Errorf(image.Conflict, "This node can't run the import, because it has not received the staged data or can't write to the store. Other nodes don't have your token. Send the import to another node.")
	case j.NeedsToken && !ready:
		return j.Task, image.Errorf(image.Unavailable, "This node does not accept imports now. Try again later.")
	case j.NeedsToken:
		if err := s.hold(j); err != nil {
			return j.Task, err
		}
	}
	if here && ready && !isLight(j.TaskRun) {
		if j.hasSlot = s.slots.Take(j.Owner); !j.hasSlot {
			j.Message = waitingMessage
			defer s.wake() // so that the project gets its turn
		}
	}
	runs := j.hasSlot || j.NeedsToken || here && ready && isLight(j.TaskRun)
	run, _, err := s.storeTask(ctx, j, runs, fn)
	if err != nil {
		s.releaseHeld(j)
		s.releaseSlot(j)
		return j.Task, err
	}
	if j.TaskRun = run; runs {
		s.start(j) // it owns j from now on
	}
	return run.Task, nil
}

// storeTask stores the task. If the answer of the registry is lost, it looks for the task.
func (s *Service) storeTask(ctx context.Context, j *job, hold bool, fn func(*image.Image, registry.StagedUpload) error) (registry.TaskRun, image.Image, error) {
	run, m, err := s.cfg.Registry.StartTask(ctx, j.TaskRun, hold, fn)
	return run, m, s.unlessStored(ctx, j.ID, err)
}

// unlessStored returns the error of a task's start, or nil if the task exists anyway.
func (s *Service) unlessStored(ctx context.Context, task string, err error) error {
	if k := image.KindOf(err); err != nil && (k == image.Unavailable || k == image.Internal) {
		if _, missing := s.cfg.Registry.Task(ctx, task); missing == nil {
			return nil
		}
	}
	return err
}

func sameFormats(a, b image.Image) bool {
	return sameText(a.DiskFormat, b.DiskFormat) && sameText(a.ContainerFormat, b.ContainerFormat)
}

func sameText(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// setData stores size and hashes of the data in the record.
func setData(m *image.Image, a registry.Activation) {
	m.Size, m.VirtualSize = &a.Size, a.VirtualSize
	m.Checksum, m.HashAlgo, m.HashValue = &a.Checksum, &a.HashAlgo, &a.HashValue
	a.Converted.Apply(m)
}

// applyChanges makes the changes between two versions of a record in m. Other changes of m stay.
func applyChanges(m *image.Image, before, after image.Image) {
	if !sameFormats(before, after) {
		m.DiskFormat, m.ContainerFormat = after.DiskFormat, after.ContainerFormat
	}
	for name, v := range after.Properties {
		if old, had := before.Properties[name]; !had || old != v {
			m.Properties[name] = v
		}
	}
	for name := range before.Properties {
		if _, keep := after.Properties[name]; !keep {
			delete(m.Properties, name)
		}
	}
}

// Method is the way in which an image gets its data.
type Method string

// The import methods of Glance.
const (
	GlanceDirect   Method = "glance-direct"   // staged data
	WebDownload    Method = "web-download"    // data from a URL
	CopyImage      Method = "copy-image"      // copies of an active image in further stores
	GlanceDownload Method = "glance-download" // data and properties of an image in another region
)

// Request is a request to import an image. The caller has checked the permission.
type Request struct {
	Image  image.Image
	Method Method
	URI    string      // for WebDownload
	Remote RemoteImage // for GlanceDownload
	Stores []string    // destinations; empty: the default store, unless AllStores. CopyImage then needs nil
	// CheckedName makes WebDownload judge the file by this name before the image is active; "": every file is accepted.
	CheckedName string
	// AllStores selects all stores that accept images.
	AllStores bool
	// MustSucceed makes one failed store end the import. Otherwise the image is active after the first success.
	MustSucceed bool
	TaskType    string // of the task; "": registry.TaskImageImport
	// IgnoresTask says that the caller needs no task as a result. Equal copies then share one.
	IgnoresTask bool
	Caller      Caller
}

// RemoteImage is an image of another region.
type RemoteImage struct {
	Region, ImageID string
	Interface       string // of the endpoint in Keystone's catalog; "": public
}

// Caller is the user that requests the import.
type Caller struct {
	UserID, ProjectID string
	Roles             []string
	RequestID         string
	Token             secret.Text // never stored
}
