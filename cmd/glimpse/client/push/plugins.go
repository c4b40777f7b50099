package push

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/unpack"
	"glimpse/registry/image"
)

// A cloud's import plugins change the files that the service downloads, for example to raw disks that Ceph can clone.
// A disk from a URL gets the same result if this machine must download it: the push stages and imports the disk.

// refusedDisk matches the messages with which plugins refuse the content of a disk. A Glance names no reason.
var refusedDisk = regexp.MustCompile(`^the import failed: .*` +
	`([ _]format\b|safety checks|is no disk|can't be converted|size of the disk|converted image)`)

// isDisk reports whether a file is known to be a disk. Plugins would also unpack a ramdisk, or convert a script.
func (r *Request) isDisk(f localFile, isUnpacked bool) bool {
	v, err := unpack.Look(f.reader(), r.unpackOptions(f.Size()))
	if err != nil || v.IsArchive || v.IsBootFile || !r.hasFormatsOfDisk() {
		return false
	}
	var signature [2]byte // of a partition table
	_, _ = f.ReadAt(signature[:], 0x1fe)
	hasNameOfDisk := unpack.IsDisk(strings.ToLower(strings.TrimPrefix(path.Ext(r.FileName), ".")), "bare")
	return v.Format != "raw" || isUnpacked || r.KeepBytes || hasNameOfDisk || signature == [2]byte{0x55, 0xaa}
}

func (r *Request) hasFormatsOfDisk() bool {
	return unpack.IsDisk(fmt.Sprint(r.Attributes["disk_format"]), fmt.Sprint(r.Attributes["container_format"]))
}

// runWithPlugins is Run for a disk that this machine has downloaded.
func (r *Request) runWithPlugins(ctx context.Context, f localFile) (m imageapi.Image, proof string, err error) {
	var features imageapi.Features
	var methods []string
	err = imageapi.Retry(ctx, func() (err error) {
		if features, err = r.Session.ListFeatures(ctx); err == nil {
			methods, err = r.Session.ListImportMethods(ctx)
		}
		return err
	})
	mayHavePlugins, hasPlugins := true, false
	if features.ImportPlugins != nil {
		mayHavePlugins, hasPlugins = *features.ImportPlugins, *features.ImportPlugins
	}
	isOffered, hasID := slices.Contains(methods, "glance-direct"), r.Attributes["id"] != nil
	switch {
	case err != nil:
		return m, "", err
	case !mayHavePlugins, !isOffered && !hasPlugins:
		return r.Run(ctx)
	case r.stages():
		return r.stageAndImport(ctx, f, features)
	case !isOffered:
		return r.uploadWithoutPlugins(ctx, "the service does not offer the import method glance-direct")
	case hasID && !hasPlugins:
		return r.uploadWithoutPlugins(ctx, "a failed import would have used up the id")
	}
	m, proof, err = r.stageAndImport(ctx, f, features)
	if err = markPartial(err); err == nil || hasID || ctx.Err() != nil || isOutcomeUnknown(err) {
		return m, proof, err
	}
	//mutate:false cmd/glimpse/commands.TestDownloadedDiskPassesImportPlugins
	if imageapi.CodeOf(err) == imageapi.WrongData || refusedDisk.MatchString(err.Error()) {
		return m, "", err
	}
	r.BeginStep("pushing", f.Size())
	return r.uploadWithoutPlugins(ctx, strings.TrimSuffix(err.Error(), "."))
}

func (r *Request) uploadWithoutPlugins(ctx context.Context, reason string) (imageapi.Image, string, error) {
	m, proof, err := r.Run(ctx)
	if err == nil {
		r.addWarning("the disk was uploaded, so no import plugin of the cloud has converted or changed it: %s", reason)
	}
	return m, proof, err
}

// stageAndImport lets a node compare the staged disk with its hash, because the record of a converted image has
// another one.
func (r *Request) stageAndImport(
	ctx context.Context, f localFile, features imageapi.Features,
) (imageapi.Image, string, error) {
	staged := *r // an upload may follow
	staged.Imports, staged.Attributes = true, maps.Clone(r.Attributes)
	if r.Store != "" {
		staged.Store, staged.Stores = "", []string{r.Store}
	}
	tags, _ := r.Attributes["tags"].([]string)
	hasHash := r.Attributes[image.ExpectedHashProperty] != nil || slices.ContainsFunc(tags, image.IsHashTag)
	addsHash := features.ChecksExpectedHash() && !hasHash
	if addsHash {
		staged.Expected = "" // that of the archive
		hashes, err := staged.checkFile(ctx, f, true)
		if err != nil {
			return imageapi.Image{}, "", err
		}
		staged.Expected, staged.Attributes[image.ExpectedHashProperty] = hashes[0], string(hashes[0])
		r.BeginStep("pushing", f.Size())
	}
	m, proof, err := staged.Run(ctx)
	if err == nil && addsHash {
		err = staged.confirmCheck(ctx, m.ID, true)
	}
	if proof == "" {
		proof, _ = m.VerifiedHash.Split()
	}
	if err == nil && m.DiskFormat != nil && *m.DiskFormat != r.Attributes["disk_format"] {
		r.addNote("the service has converted the disk to %s", *m.DiskFormat)
	}
	return m, proof, err
}

// adviseImport explains a forbidden upload: some clouds allow only imports, so that their plugins see each image.
func (c Config) adviseImport(ctx context.Context, err error) error {
	if imageapi.StatusOf(err) != http.StatusForbidden || c.URL != "" || c.stages() {
		return err
	}
	if methods, _ := c.Session.ListImportMethods(ctx); !slices.Contains(methods, "glance-direct") {
		return err
	}
	return fmt.Errorf("%w; if the cloud allows only imports, use --to STORE", err)
}
