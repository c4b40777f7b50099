package quota

import (
	"context"
	"math"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Resource is a limit in Keystone. The sizes are in MiB.
type Resource string

// The limits that Glance registers in Keystone.
const (
	SizeTotal      Resource = "image_size_total"
	StageTotal     Resource = "image_stage_total"
	CountTotal     Resource = "image_count_total"
	CountUploading Resource = "image_count_uploading"
)

// UserStorage is the limit of the configuration.
const UserStorage Resource = "user_storage_quota"

var resources = []Resource{SizeTotal, StageTotal, CountTotal, CountUploading}

const mib = 1 << 20

// unlimited is the value of a limit in Keystone that allows everything.
const unlimited = -1

// Limits are the limits of a project.
type Limits map[Resource]int64

// LimitSource returns the limits of projects.
type LimitSource interface {
	Limits(ctx context.Context, project string) (Limits, error)
}

// Config configures a Service.
type Config struct {
	Registry registry.Quotas
	Storage  int64       // bytes that each project may store; 0: no limit
	Keystone LimitSource // replaces Storage; nil: not used
	OnRefuse func(limit string)
}

// Service checks limits. Several goroutines may use it.
type Service struct{ cfg Config }

// New returns a Service, or nil if there are no limits.
func New(c Config) *Service {
	if c.Storage <= 0 && c.Keystone == nil {
		return nil
	}
	if c.OnRefuse == nil {
		c.OnRefuse = func(string) {}
	}
	return &Service{c}
}

// Operation is an operation that Keystone's limits can refuse.
type Operation int

// The operations.
const (
	Create   Operation = iota // create an image
	Stage                     // stage the data of an image
	Import                    // import staged data
	Download                  // import data from another server, or copy an image to other stores
)

// checks lists the limits of each operation, and how much of them it uses.
var checks = map[Operation]func(size int64) Limits{
	Create:   func(int64) Limits { return Limits{CountTotal: 1} },
	Stage:    func(int64) Limits { return Limits{StageTotal: 0} },
	Import:   func(size int64) Limits { return Limits{SizeTotal: size / mib} },
	Download: func(size int64) Limits { return Limits{SizeTotal: 0, StageTotal: size / mib, CountUploading: 0} },
}

// Check returns a TooLarge error if Keystone's limits don't allow the operation. project is
// the owner of the image and size the size of its data; 0 if it is not known yet.
func (s *Service) Check(ctx context.Context, project string, op Operation, size int64) error {
	if s == nil || s.cfg.Keystone == nil || project == "" {
		return nil
	}
	return s.check(ctx, project, checks[op](size))
}

// check compares the usage with the limits. more is the additional usage.
func (s *Service) check(ctx context.Context, project string, more Limits) error {
	limits, usage, err := s.load(ctx, project)
	if err != nil {
		return err
	}
	for _, r := range resources {
		if n, ok := more[r]; ok && limits[r] != unlimited && usage[r]+n > limits[r] {
			return s.refuse(r, "Project %s is over a limit for %s: it uses %d, the limit is %d.", project, r, usage[r]+n, limits[r])
		}
	}
	return nil
}

func (s *Service) refuse(r Resource, format string, args ...any) error {
	s.cfg.OnRefuse(string(r))
	return image.Errorf(image.TooLarge, format, args...)
}

func (s *Service) load(ctx context.Context, project string) (limits, usage Limits, err error) {
	if limits, err = s.cfg.Keystone.Limits(ctx, project); err != nil {
		return nil, nil, err
	}
	u, err := s.cfg.Registry.Usage(ctx, project)
	if err != nil {
		return nil, nil, err
	}
	return limits, Limits{SizeTotal: u.Stored / mib, StageTotal: u.Staged / mib, CountTotal: u.Images, CountUploading: u.Uploading}, nil
}

// Use is the usage and the limit of one resource.
type Use struct {
	Usage int64 `json:"usage"`
	Limit int64 `json:"limit"`
}

// Usage returns the usage of a project, for the API. It is empty without Keystone's limits.
func (s *Service) Usage(ctx context.Context, project string) (map[Resource]Use, error) {
	all := map[Resource]Use{}
	if s == nil || s.cfg.Keystone == nil || project == "" {
		return all, nil
	}
	limits, usage, err := s.load(ctx, project)
	if err != nil {
		return nil, err
	}
	for _, r := range resources {
		all[r] = Use{Usage: usage[r], Limit: limits[r]}
	}
	return all, nil
}

// Updater changes image records; see registry.Images and registry.Quotas.
type Updater interface {
	Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error)
	UpdateWithinQuota(ctx context.Context, id string, quota int64, fn func(*image.Image) error) (image.Image, error)
}

// Update does the same as Update of r. It refuses a change that makes the owner of
// the image exceed the storage quota, such as an additional location.
func (s *Service) Update(ctx context.Context, r Updater, id string, fn func(*image.Image) error) (image.Image, error) {
	if s == nil || s.cfg.Keystone != nil {
		return r.Update(ctx, id, fn)
	}
	return r.UpdateWithinQuota(ctx, id, s.cfg.Storage, fn)
}

// An upload of unknown size reserves storage in steps. Small steps are slow, because each step counts the usage of the project,
// at about 5 µs per image. Large steps take storage from other uploads. So a step is the largest of minStep, the size so far
// divided by sizePart, and the free storage divided by freePart.
const (
	minStep  = 16 << 20
	sizePart = 16
	freePart = 128
)

// Space is the storage that a running upload may use. It ends with the upload. A nil *Space has no limit.
type Space struct {
	service        *Service
	token, project string
	granted        int64
	free           int64 // what was free after the last reservation
}

// Reserve reserves storage for an upload or a copy, or returns TooLarge. size is -1 if it is unknown.
func (s *Service) Reserve(ctx context.Context, token, project string, size int64) (*Space, error) {
	if s == nil {
		return nil, nil
	}
	if s.cfg.Keystone != nil {
		return nil, s.reserveWithinLimits(ctx, token, project, size, true)
	}
	space := &Space{service: s, token: token, project: project}
	if size < 0 {
		return space, space.reserve(ctx, 1, minStep)
	}
	return space, space.reserve(ctx, size, size)
}

// ReserveAll is Reserve for data that the user has not asked for. Keystone's limits let the last upload exceed them, but a
// project must not lose its further uploads because of such data.
func (s *Service) ReserveAll(ctx context.Context, token, project string, size int64) error {
	if s != nil && s.cfg.Keystone != nil {
		//mutate:replace proxy/images/operations.TestDiskThatCanNotBeRawStaysQcow2 size, false) => size, true)
		return s.reserveWithinLimits(ctx, token, project, size, false)
	}
	_, err := s.Reserve(ctx, token, project, size)
	return err
}

// CheckRoom returns TooLarge if the stored data of a project leaves no room for ReserveAll. It reserves nothing.
func (s *Service) CheckRoom(ctx context.Context, project string, size int64) error {
	switch {
	case s == nil || project == "":
		return nil
	case s.cfg.Keystone != nil:
		return s.check(ctx, project, Limits{SizeTotal: size / mib})
	}
	u, err := s.cfg.Registry.Usage(ctx, project)
	//mutate:false TestRoomEndsAtTheLimit
	if free := s.cfg.Storage - u.Stored; err == nil && size > free {
		return s.refuseStorage(max(free, 0))
	}
	return err
}

func (s *Service) refuseStorage(left int64) error {
	return s.refuse(UserStorage, "Image exceeds the storage quota: the project has %d bytes left for it.", left)
}

// reserveWithinLimits checks Keystone's limits. The image itself counts already for image_count_uploading.
func (s *Service) reserveWithinLimits(ctx context.Context, token, project string, size int64, mayOvershoot bool) error {
	if project == "" {
		return nil
	}
	if err := s.check(ctx, project, Limits{CountUploading: 0}); err != nil {
		return err
	}
	limits, err := s.cfg.Keystone.Limits(ctx, project)
	if err != nil {
		return err
	}
	quota := int64(math.MaxInt64)
	if limits[SizeTotal] != unlimited {
		quota = limits[SizeTotal]*mib + mib - 1 // Glance rounds the usage down to MiB
	}
	r := registry.Reservation{Token: token, Project: project, Max: max(size, 0), Quota: quota, MayOvershoot: mayOvershoot}
	if !mayOvershoot {
		r.Min = size
	}
	_, free, ok, err := s.cfg.Registry.ReserveStorage(ctx, r)
	if err == nil && !ok {
		err = s.refuse(SizeTotal, "Project %s is over a limit for %s: it uses %d, the limit is %d.", project, SizeTotal, (quota-free+r.Min)/mib, limits[SizeTotal])
	}
	return err
}

// Grow reserves size bytes for the upload before they are written. It returns TooLarge if the quota forbids them.
func (p *Space) Grow(ctx context.Context, size int64) error {
	if p == nil || size <= p.granted {
		return nil
	}
	need := size - p.granted
	return p.reserve(ctx, need, need+max(minStep, size/sizePart, p.free/freePart))
}

func (p *Space) reserve(ctx context.Context, least, most int64) error {
	s := p.service
	granted, free, ok, err := s.cfg.Registry.ReserveStorage(ctx, registry.Reservation{Token: p.token, Project: p.project, Held: p.granted, Min: least, Max: most, Quota: s.cfg.Storage})
	if err != nil {
		return err
	}
	if !ok {
		return s.refuseStorage(p.granted + max(free, 0))
	}
	p.granted, p.free = p.granted+granted, free-granted
	return nil
}
