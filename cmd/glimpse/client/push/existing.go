package push

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry"
	"glimpse/registry/image"
)

// fileTag returns the tag for images that were made from a file with this hash. Snapshots would inherit a property.
func fileTag(h image.FileHash) string { return "file-" + string(h) }

// findExisting returns the image of the user's project that has the name and was made from the file, or no image. The hashes
// in the record of an image with the archive itself don't count if the user wants the disk in it.
func (r *Request) findExisting(ctx context.Context, isUnpacked bool, hashes ...image.FileHash) (m imageapi.Image, err error) {
	list, err := r.listNamesakes(ctx)
	if err != nil {
		return m, err
	}
	list = slices.DeleteFunc(list, func(m imageapi.Record) bool {
		isEmpty := m["size"] == 0.0 && !r.pointsToVolumes() // versions before 0.9.0 have made such images
		return isEmpty || r.Replaces && isHidden(m) || !slices.ContainsFunc(hashes, func(h image.FileHash) bool {
			tags, _ := m["tags"].([]any)
			return slices.Contains(tags, any(fileTag(h))) || !isUnpacked && hasHash(m, h)
		})
	})
	if len(list) == 0 {
		return m, nil
	}
	owner, err := r.findOwner(ctx)
	//mutate:replace TestUnchangedFileMakesNoSecondImage m.Text("owner") == owner => true
	i := slices.IndexFunc(list, func(m imageapi.Record) bool { return owner == "" || m.Text("owner") == owner })
	if err != nil || i < 0 {
		return m, err
	}
	return r.Session.ShowImage(ctx, list[i].Text("id"))
}

// listNamesakes returns the images of all projects that have data and exactly the name of the new image.
func (r *Request) listNamesakes(ctx context.Context) (list []imageapi.Record, err error) {
	query := url.Values{"name": {imageapi.NameFilter(fmt.Sprint(r.Attributes["name"]))}}
	err = retryUnreachable(ctx, func() (err error) { list, err = r.Session.ListRecords(ctx, query); return err })
	return slices.DeleteFunc(list, func(m imageapi.Record) bool {
		hasData := m.Text("status") == "active" || m.Text("status") == "deactivated"
		return !hasData || m["name"] != r.Attributes["name"]
	}), err
}

func isHidden(m imageapi.Record) bool { return m["os_hidden"] == true }

// HideOthers hides the images that have the name and the project of the image with this id, so that the name selects only
// this image. It hides none unless this image is active and visible. It returns the ids of the images that it has hidden.
func (r Request) HideOthers(ctx context.Context, id string) (hidden []string, err error) {
	list, err := r.listNamesakes(ctx)
	list = slices.DeleteFunc(list, isHidden)
	i := slices.IndexFunc(list, func(m imageapi.Record) bool { return m.Text("id") == id && m.Text("status") == "active" })
	if err != nil || i < 0 {
		return nil, err
	}
	for _, m := range list {
		//mutate:replace cmd/glimpse.TestNameMeansCurrentFileAfterHideOthers || m.Text("owner") != list[i].Text("owner") =>
		if m.Text("id") == id || m.Text("owner") != list[i].Text("owner") {
			continue
		}
		err := retryUnreachable(ctx, func() error { return r.Session.UpdateImage(ctx, m, imageapi.Record{"os_hidden": true}) })
		if err != nil {
			return hidden, fmt.Errorf("can't hide the image %s: %w", m.Text("id"), err)
		}
		hidden = append(hidden, m.Text("id"))
	}
	return hidden, nil
}

// hasHash reports whether the service has found this hash when the file of an image arrived.
func hasHash(m imageapi.Record, h image.FileHash) bool {
	return slices.Contains([]string{
		m.Text(image.VerifiedHashProperty), m.Text(registry.UploadedHashProperty), m.Text("os_hash_algo") + ":" + m.Text("os_hash_value"),
	}, string(h))
}

// findOwner returns the project that a new image would belong to, or "" without authentication. Any other project could
// share an image with the same name and tag.
func (r *Request) findOwner(ctx context.Context) (string, error) {
	if owner, ok := r.Attributes["owner"].(string); ok {
		return owner, nil
	}
	if r.Session.ProjectID != "" || r.Session.IsAnonymous() {
		return r.Session.ProjectID, nil
	}
	// With only a token, nothing but a new image shows its project.
	probe := Config{Session: r.Session, Attributes: map[string]any{"os_hidden": true}}
	m, err := probe.createImage(ctx)
	if err != nil {
		return "", err
	}
	record, err := r.Session.ShowRecord(ctx, m.ID)
	return record.Text("owner"), errors.Join(err, probe.deleteImage(ctx, m.ID))
}
