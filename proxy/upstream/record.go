package upstream

import (
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// record has the properties of an active image that a download or a disk needs.
type record struct {
	ID       string  `json:"id"`
	Status   string  `json:"status"`
	Owner    *string `json:"owner"`
	Size     int64   `json:"size"`
	Checksum string  `json:"checksum"`
	HashAlgo string  `json:"os_hash_algo"`
	Hash     string  `json:"os_hash_value"`
	Updated  string  `json:"updated_at"`

	DiskFormat      *string           `json:"disk_format"`
	ContainerFormat *string           `json:"container_format"`
	Guards          map[string]string `json:"-"` // properties that forbid the use as a disk; see image.IsGuard
	// Uploaded is the zero value unless the image was converted. No user can set a property with this name.
	Uploaded image.UploadedFile `json:"os_glance_uploaded_file,omitzero"`
}

// hasFileOf reports whether two records of an image describe the same file.
func (r record) hasFileOf(other record) bool {
	return r.Size == other.Size && r.version() == other.version()
}

// version changes with the data of the image. Without a hash, only the time of the last change shows that the data may be
// another one. Each change of the metadata then costs one more transfer.
func (r record) version() string {
	switch {
	case r.Hash != "":
		return r.hashVersion()
	case r.Checksum != "":
		return "checksum:" + r.Checksum
	//mutate:false TestImageWithoutHashHasNewData
	case r.Updated != "":
		return "updated:" + r.Updated
	}
	return r.hashVersion() // of a stored copy whose record has no time
}

// hashVersion names the data by its hash. Old stored copies also use it for an image without a hash.
func (r record) hashVersion() string { return r.HashAlgo + ":" + r.Hash }

// The objects of an image in the cache.
const (
	dataPart    = "data"    // compared with the hash in the record
	digestsPart = "digests" // of all chunks of the data
	rangePart   = "range"   // the same object as dataPart, for a client that needs only a short range
)

// object returns an object of the image, with the same key on all nodes. It needs no secret, because only nodes can
// name a key. The record's hash is in the key, but gives no access to other images.
func (r record) object(part string, g chunk.Geometry) chunk.Object {
	size, content := r.Size, dataPart
	if part == digestsPart {
		size, content = int64(g.ChunkCount(r.Size)*len(chunk.Digest{})), part
	}
	return chunk.Object{Key: r.key(content, r.version()), Size: size, Ref: r.ID + "/" + part}
}

func (r record) key(content, version string) chunk.Key {
	return chunk.PrivateKey(nil, r.ID, 0, "upstream:"+content, r.Size, version)
}

// hasKey reports whether a key names the file of this record, or its digests.
func (r record) hasKey(key chunk.Key) bool {
	return r.isKeyOf(key, dataPart) || r.isKeyOf(key, digestsPart)
}

// isKeyOf also accepts the key of an old stored copy, so that its node can read from this one.
func (r record) isKeyOf(key chunk.Key, content string) bool {
	return key == r.key(content, r.version()) || key == r.key(content, r.hashVersion())
}

// has reports whether o is an object of the image with this range.
func (r record) has(part string, o chunk.Object, g chunk.Geometry, off, n int64) bool {
	if part != dataPart && part != digestsPart && part != rangePart {
		return false
	}
	content := dataPart
	if part == digestsPart {
		content = part
	}
	return r.isKeyOf(o.Key, content) && off >= 0 && n >= 0 && off <= r.object(part, g).Size-n
}
