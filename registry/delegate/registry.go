package delegate

import (
	"context"

	lru "github.com/hashicorp/golang-lru/v2"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Registry is a registry whose delegate runs the transactions of records, members, uploads, deletions and holds. It belongs below
// the record cache, so that the caller informs the other nodes as after its own transaction.
type Registry struct {
	registry.Registry
	service *Service
	seen    *lru.Cache[string, image.Image]

	create                     func(context.Context, image.Image) (image.Image, error)
	change                     func(context.Context, change) (image.Image, error)
	addMember, setMemberStatus func(context.Context, member) (image.Member, error)
	removeMember               func(context.Context, member) error
	holdImage                  func(context.Context, hold) error
	saveContent                func(context.Context, content) error
	uploadOperations
}

type member struct {
	ImageID, Project string
	Limit            int
	Status           image.MemberStatus
}

type hold struct {
	ImageID, Host string
	Withdrawn     bool
}

type content struct {
	Content  registry.VerifiedContent
	Segments [][]byte
}

// Wrap defines the operations of a registry.
func (s *Service) Wrap(db registry.Registry) registry.Registry {
	if s == nil {
		return db
	}
	r := &Registry{Registry: db, service: s, uploadOperations: s.defineUploads(db)}
	r.seen, _ = lru.New[string, image.Image](maxSeen) // the size is positive
	r.create = s.define("create", db.Create, func(ctx context.Context, _ string, m image.Image) (image.Image, error) {
		return db.Get(ctx, m.ID)
	})
	r.change = s.define("change", r.storeChange, r.findChanged, errOutdated)
	findMember := func(ctx context.Context, _ string, m member) (image.Member, error) {
		return db.Member(ctx, m.ImageID, m.Project)
	}
	r.addMember = s.define("add member", func(ctx context.Context, m member) (image.Member, error) {
		return db.AddMember(ctx, m.ImageID, m.Project, m.Limit)
	}, findMember)
	r.setMemberStatus = s.define("set member status", func(ctx context.Context, m member) (image.Member, error) {
		return db.SetMemberStatus(ctx, m.ImageID, m.Project, m.Status)
	}, findMember)
	r.removeMember = s.defineAction(action[member]{Name: "remove member"}, func(ctx context.Context, m member) error {
		return db.RemoveMember(ctx, m.ImageID, m.Project)
	})
	// The holds of several calls share one transaction, so it can't belong to one of them. A late hold only keeps data longer.
	r.holdImage = s.defineAction(action[hold]{Name: "hold image", Repeatable: true}, func(ctx context.Context, h hold) error {
		return db.HoldImage(ctx, h.ImageID, h.Host, h.Withdrawn)
	})
	r.saveContent = s.defineAction(action[content]{Name: "save content"}, func(ctx context.Context, c content) error {
		return db.SaveContent(ctx, c.Content, c.Segments)
	})
	return r
}

func (s *Service) define[Q, A any](name string, run func(context.Context, Q) (A, error),
	findResult func(context.Context, string, Q) (A, error), known ...error,
) func(context.Context, Q) (A, error) {
	return s.Define(Operation[Q, A]{Name: name, Run: run, Recover: findResult, Errors: known})
}

// DefineIdempotent defines an operation whose second run finds the work of the first one, and returns its result.
// Unlike with Operation.Repeatable, a late run writes nothing.
func (s *Service) DefineIdempotent[Q, A any](name string, run func(context.Context, Q) (A, error),
) func(context.Context, Q) (A, error) {
	return s.define(name, run, func(ctx context.Context, _ string, q Q) (A, error) { return run(ctx, q) })
}

// action is an operation without a result.
type action[Q any] = Operation[Q, struct{}]

func (s *Service) defineAction[Q any](op action[Q], run func(context.Context, Q) error) func(context.Context, Q) error {
	op.Run = func(ctx context.Context, q Q) (struct{}, error) { return struct{}{}, run(ctx, q) }
	op.Recover = func(context.Context, string, Q) (struct{}, error) { return struct{}{}, nil }
	call := s.Define(op)
	return func(ctx context.Context, q Q) error {
		_, err := call(ctx, q)
		return err
	}
}

// Create implements registry.Images.
func (r *Registry) Create(ctx context.Context, m image.Image) (image.Image, error) {
	return r.create(ctx, m)
}

// AddMember implements registry.Members.
func (r *Registry) AddMember(ctx context.Context, imageID, project string, limit int) (image.Member, error) {
	return r.addMember(ctx, member{ImageID: imageID, Project: project, Limit: limit})
}

// SetMemberStatus implements registry.Members.
func (r *Registry) SetMemberStatus(ctx context.Context, imageID, project string, s image.MemberStatus) (image.Member, error) {
	return r.setMemberStatus(ctx, member{ImageID: imageID, Project: project, Status: s})
}

// RemoveMember implements registry.Members.
func (r *Registry) RemoveMember(ctx context.Context, imageID, project string) error {
	return r.removeMember(ctx, member{ImageID: imageID, Project: project})
}

// HoldImage implements registry.Disks.
func (r *Registry) HoldImage(ctx context.Context, imageID, host string, withdrawn bool) error {
	return r.holdImage(ctx, hold{imageID, host, withdrawn})
}

// SaveContent implements registry.Manifests.
func (r *Registry) SaveContent(ctx context.Context, c registry.VerifiedContent, segments [][]byte) error {
	return r.saveContent(ctx, content{c, segments})
}
