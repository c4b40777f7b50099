package operations

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"glimpse/proxy/access/quota"
	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/signature"
	"glimpse/registry"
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
func (s *Uploader) Stage(ctx context.Context, u Staging) (image.Image, error) {
	m, err := s.registry.Get(ctx, u.Image.ID)
	if err != nil {
		return m, err
	}
	if err := s.quotas.Check(ctx, m.OwnerID(), quota.Stage, 0); err != nil {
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
		begin: s.registry.BeginStaging, checked: !u.Unchecked, staged: true, naming: name,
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
			return s.registry.CompleteStaging(ctx, token, v, checks, func(m *image.Image) error {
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
func (s *Uploader) CheckStaged(
	m image.Image, up registry.StagedUpload, stores []string,
) (virtual *int64, final bool, err error) {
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
func (s *Uploader) Import(
	ctx context.Context, u Upload, fn func(*image.Image, registry.Activation) error,
) (image.Image, error) {
	return s.runAttempt(ctx, u, s.importKind(fn))
}

func (s *Uploader) importKind(fn func(*image.Image, registry.Activation) error) uploadKind {
	return uploadKind{
		begin: s.registry.BeginImport, checked: true, naming: publicIfFree,
		complete: func(ctx context.Context, token string, v registry.Activation, _ received) (image.Image, error) {
			return s.registry.CompleteImport(ctx, token, v, func(m *image.Image) error { return fn(m, v) })
		},
	}
}

// CanWrite reports whether this node can write to all these stores. Nodes of another zone may be able to.
func (s *Uploader) CanWrite(stores []string) bool {
	reach := s.resolver.Reach().Stores
	return !slices.ContainsFunc(stores, func(id string) bool { return !slices.Contains(reach, id) })
}

// FindReader returns the only node that can read an image from a store, or "" if several nodes can.
func (s *Uploader) FindReader(ctx context.Context, m image.Image) (node string, err error) {
	for _, l := range s.stores.ByWeight(m) {
		holder := ""
		if st := s.stores.Of(l); st != nil && st.Unshared {
			if holder, err = s.registry.Holder(ctx, l.ID); err != nil {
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
