package operations

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"slices"

	"glimpse/proxy/access/quota"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/signature"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Staging is an upload whose data becomes a part of the image later, when it is imported.
type Staging struct {
	Upload
	// Host is the address of a node that a Glance on the same database asks to import or delete the image.
	Host string
	// Unchecked says that the data is converted during the import, and checked after that.
	Unchecked bool
}

// findings is what the staging has found out about the data, so that the import need not read it again.
type findings struct {
	Format    inspect.Result
	Signature string         // of the verified signature's properties; "": nothing was verified
	Hash      image.FileHash `json:",omitempty"` // the expected hash, which the data has; "": none was expected
}

// Stage stores the body without making the image active. It gets the status uploading. The
// errors and the cleanup are those of Upload, except that any content with the expected hash is accepted.
func (s *Service) Stage(ctx context.Context, u Staging) (image.Image, error) {
	m, err := s.cfg.Registry.Get(ctx, u.Image.ID)
	if err != nil {
		return m, err
	}
	if err := s.cfg.Quotas.Check(ctx, m.OwnerID(), quota.Stage, 0); err != nil {
		return m, err
	}
	u.Image = m
	if u.Expected, err = m.ExpectedHash(); err != nil {
		return m, err
	}
	name := publicIfFree // usually, the import takes the object as it is
	if u.Unchecked || s.StoresDisk(m, []string{cmp.Or(u.Store, s.stores.DefaultID())}) {
		name = privateName
	}
	return s.runAttempt(ctx, u.Upload, uploadKind{
		begin: s.cfg.Registry.BeginStaging, checked: !u.Unchecked, staged: true, naming: name,
		complete: func(ctx context.Context, token string, v registry.Activation, r received) (image.Image, error) {
			f := findings{Format: r.format, Hash: u.Expected}
			//mutate:true proxy/images/importing.TestStagedDataIsJudgedAtImport
			if r.verified {
				f.Signature = signatureID(m.Properties)
			}
			checks, err := json.Marshal(f)
			if err != nil {
				return image.Image{}, err
			}
			return s.cfg.Registry.CompleteStaging(ctx, token, v, checks, func(m *image.Image) error {
				if u.Host != "" {
					m.Properties[registry.StageHostProperty] = u.Host
				}
				return nil
			})
		},
	})
}

// signatureID identifies the signature of an image. It returns "" if the image is not signed.
func signatureID(properties map[string]string) string {
	if !signature.IsSigned(properties) {
		return ""
	}
	h := sha256.New()
	for _, name := range signature.Properties() {
		b, _ := json.Marshal(properties[name]) // quoted, so that different values never give the same input
		_, _ = h.Write(b)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// publishStaged makes the cached chunks of staged data readable for the image that will have this data.
func (a *attempt) publishStaged(m image.Image, o stored) {
	object, ok := a.s.resolver.StagedObject(m, a.st, o.content(), o.info.Validator)
	if !ok || o.size == 0 {
		a.keep.Cancel()
		return
	}
	a.keep.Publish(object)
}

// StagedHasHash reports whether the staging has shown that the data has this hash.
func StagedHasHash(up registry.StagedUpload, h image.FileHash) bool {
	var f findings
	//mutate:true proxy/images/importing.TestExpectedHashIsCheckedOnEveryWay
	return json.Unmarshal(up.Checks, &f) == nil && f.Hash == h || string(h) == up.HashAlgo+":"+up.HashValue
}

// CheckStaged checks staged data for an image with both formats, without reading it. It
// returns the virtual size. final is false if the data must be read. That is necessary if the staging has not verified the
// signature, or if one of the stores converts the data to a raw disk.
func (s *Service) CheckStaged(m image.Image, up registry.StagedUpload, stores []string) (virtual *int64, final bool, err error) {
	var f findings
	if err := json.Unmarshal(up.Checks, &f); err != nil {
		return nil, false, err
	}
	virtual, err = s.checkFormat(m, f.Format, up.Size)
	verified := signatureID(m.Properties) == "" || signatureID(m.Properties) == f.Signature
	return virtual, verified && !(f.Format.Format == "qcow2" && s.StoresDisk(m, stores)), err
}

// Import stores the body as the data of an image with the status importing. fn adds the location to the record, and
// may make the image active. The record in u may have other formats than the stored one. After an error, the image
// keeps its status, and the written data is removed.
func (s *Service) Import(ctx context.Context, u Upload, fn func(*image.Image, registry.Activation) error) (image.Image, error) {
	return s.runAttempt(ctx, u, s.importKind(fn))
}

func (s *Service) importKind(fn func(*image.Image, registry.Activation) error) uploadKind {
	return uploadKind{
		begin: s.cfg.Registry.BeginImport, checked: true, naming: publicIfFree,
		complete: func(ctx context.Context, token string, v registry.Activation, _ received) (image.Image, error) {
			return s.cfg.Registry.CompleteImport(ctx, token, v, func(m *image.Image) error { return fn(m, v) })
		},
	}
}

// ImportDisk is Import for the raw disk in the qcow2 file that the image has already, or else for that file. u needs no Body.
func (s *Service) ImportDisk(ctx context.Context, u Upload, fn func(*image.Image, registry.Activation) error) (image.Image, error) {
	st, err := s.uploadStore(u)
	if err != nil {
		return image.Image{}, err
	}
	file, hash, err := s.openStored(ctx, u.Image)
	if err != nil {
		return image.Image{}, err
	}
	kind := s.importKind(fn)
	converted := registry.Conversion{DiskFormat: "raw", Uploaded: describeFile(u.Image, file.size, hash)}
	a := &attempt{uploadKind: kind, s: s, u: u, st: st, converted: &converted}
	o, err := a.writeDisk(ctx, file, a.diskLimit(), func(int64) (err error) {
		a.up, err = a.begin(ctx, u.Image.ID, st.ID, s.cfg.NodeID)
		return err
	})
	if err == nil {
		var m image.Image
		if m, err = a.finish(ctx, o); err == nil {
			return m, nil
		}
	}
	if a.up.Token != "" {
		a.abandon(ctx)
	}
	if a.unknown || !isObstacle(ctx, err) {
		return image.Image{}, err
	}
	kind.obstacle = s.explainObstacle(ctx, u.Image.ID, err)
	body, size, err := s.OpenVerified(ctx, u.Image)
	if err != nil {
		return image.Image{}, err
	}
	defer body.Close()
	u.Body, u.Announced = body, size
	return s.runAttempt(ctx, u, kind)
}

// OpenVerified reads an image from its store. The body ends with an error if the data is damaged.
func (s *Service) OpenVerified(ctx context.Context, m image.Image) (body io.ReadCloser, size int64, err error) {
	t, err := s.resolver.Resolve(ctx, m)
	if err != nil {
		return nil, 0, origin.UserError(err)
	}
	return pause.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		p := s.newProof(m, t)
		_, err := s.reader.Transfer(ctx, t, io.MultiWriter(p, w))
		if err == nil {
			var v Verdict
			if v, err = p.conclude(ctx); err == nil && !v.Good() {
				err = origin.ErrBadData
			}
		}
		if err != nil {
			return origin.UserError(err)
		}
		return nil
	}), t.Object.Size, nil
}

// DeleteRemoved deletes the data of locations that have left the record. After an error, the reaper tries again.
func (s *Service) DeleteRemoved(ctx context.Context, m image.Image, removed []image.Location) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	s.deleteAllData(ctx, m, removed)
}

// discardStaged deletes the staged data of a deleted image. If that fails, the reaper tries again.
func (s *Service) discardStaged(ctx context.Context, imageID string) {
	up, err := s.cfg.Registry.StagedUpload(ctx, imageID)
	if image.KindOf(err) == image.NotFound {
		return
	}
	if err == nil {
		err = s.dispose(ctx, up.Upload)
	}
	if err != nil {
		s.cfg.Log.Log(ctx, registry.LogLevel(err), "the staged data of a deleted image could not be removed: the reaper tries again", "image", imageID, "error", err)
	}
}

// CanWrite reports whether this node can write to all these stores. Nodes of another zone may be able to.
func (s *Service) CanWrite(stores []string) bool {
	reach := s.resolver.Reach().Stores
	return !slices.ContainsFunc(stores, func(id string) bool { return !slices.Contains(reach, id) })
}

// FindReader returns the only node that can read an image from a store, or "" if several nodes can.
func (s *Service) FindReader(ctx context.Context, m image.Image) (node string, err error) {
	for _, l := range s.stores.ByWeight(m) {
		holder := ""
		if st := s.stores.Of(l); st != nil && st.Unshared {
			if holder, err = s.cfg.Registry.Holder(ctx, l.ID); err != nil {
				return "", err
			}
		}
		if holder == "" {
			return "", nil
		}
		node = holder
	}
	return node, nil
}
