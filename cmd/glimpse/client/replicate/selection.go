package replicate

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
)

// Selection selects images in the source.
type Selection struct {
	Images     []string // ids or names; * and ? in names match any text and any character. Empty: all
	Tags       []string // an image must have all of them
	Visibility string   // "" or "all" for any
	Owner      string   // id of a project; "" for any
}

// query returns the parameters of a list request for the selection, except for Images.
func (s Selection) query() url.Values {
	q := url.Values{}
	if len(s.Tags) > 0 {
		q["tag"] = s.Tags
	}
	if s.Visibility != "" {
		q.Set("visibility", s.Visibility)
	}
	if s.Owner != "" {
		q.Set("owner", s.Owner)
	}
	return q
}

// matches reports whether an image that was found by its id belongs to the selection.
func (s Selection) matches(m imageapi.Record) bool {
	if slices.ContainsFunc(s.Tags, func(tag string) bool { return !slices.Contains(listTags(m), tag) }) {
		return false
	}
	return (s.Visibility == "" || s.Visibility == "all" || s.Visibility == m.Text("visibility")) && (s.Owner == "" || s.Owner == m.Text("owner"))
}

// load returns the selected images by their ids. It fails if an id or a name matches no image.
func (s Selection) load(ctx context.Context, from *imageapi.Session) (map[string]imageapi.Record, error) {
	found := map[string]imageapi.Record{}
	var all []imageapi.Record // loaded when the first pattern needs it
	listAll := func() (err error) {
		if all == nil {
			all, err = from.ListRecords(ctx, s.query())
		}
		return err
	}
	if len(s.Images) == 0 {
		if err := listAll(); err != nil {
			return nil, err
		}
		add(found, all)
		return found, nil
	}
	for _, text := range s.Images {
		var list []imageapi.Record
		var err error
		if strings.ContainsAny(text, "*?") {
			if err = listAll(); err == nil {
				name := imageapi.NamePattern(text)
				list = slices.DeleteFunc(slices.Clone(all), func(m imageapi.Record) bool { return !name.MatchString(m.Text("name")) })
			}
		} else {
			list, err = s.find(ctx, from, text)
		}
		if err != nil {
			return nil, err
		}
		if len(list) == 0 {
			return nil, imageapi.Errorf(imageapi.NotFound, "the source has no selected image with the id or name %q", text)
		}
		add(found, list)
	}
	return found, nil
}

func add(found map[string]imageapi.Record, list []imageapi.Record) {
	for _, m := range list {
		found[m.Text("id")] = m
	}
}

// find returns the image with this id, or else all images with this name.
func (s Selection) find(ctx context.Context, from *imageapi.Session, text string) ([]imageapi.Record, error) {
	if imageapi.IsID(text) {
		m, err := from.ShowRecord(ctx, text)
		if err == nil && s.matches(m) {
			return []imageapi.Record{m}, nil
		}
		if err != nil && imageapi.CodeOf(err) != imageapi.NotFound {
			return nil, err
		}
	}
	q := s.query()
	q.Set("name", imageapi.NameFilter(text))
	return from.ListRecords(ctx, q)
}

// links are the attributes with the id of another image that a server needs to boot.
var links = []string{"kernel_id", "ramdisk_id"}

// addLinked adds the kernels and ramdisks of the selected images, if they exist.
func addLinked(ctx context.Context, from *imageapi.Session, selected map[string]imageapi.Record) error {
	for _, m := range slices.Collect(maps.Values(selected)) {
		for _, link := range links {
			id := m.Text(link)
			if _, known := selected[id]; known || id == "" {
				continue
			}
			linked, err := from.ShowRecord(ctx, id)
			if imageapi.CodeOf(err) == imageapi.NotFound {
				continue
			}
			if err != nil {
				return err
			}
			selected[id] = linked
		}
	}
	return nil
}

// listTags returns the tags of an image.
func listTags(m imageapi.Record) (tags []string) {
	list, _ := m["tags"].([]any)
	for _, t := range list {
		if text, ok := t.(string); ok {
			tags = append(tags, text)
		}
	}
	return tags
}
