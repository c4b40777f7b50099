package replicate

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// Selection selects images in the source. It also selects the copies that it matches in the target, so that an original
// can't escape by a change.
type Selection struct {
	Images     []string // ids or names; * and ? in names match any text and any character. Empty: all
	Tags       []string // an image must have all of them
	Visibility string   // "" or "all" for any
	Owner      string   // id of a project; "" for any
}

func (s Selection) isAll() bool {
	return len(s.Images) == 0 && len(s.Tags) == 0 && s.allowsVisibility("") && s.Owner == ""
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

func (s Selection) allowsVisibility(v string) bool {
	return s.Visibility == "" || s.Visibility == "all" || s.Visibility == v
}

// allows reports whether an image passes all filters except Images.
func (s Selection) allows(m imageapi.Record) bool {
	if slices.ContainsFunc(s.Tags, func(tag string) bool { return !slices.Contains(swap.Tags(m), tag) }) {
		return false
	}
	return s.allowsVisibility(m.Text("visibility")) && (s.Owner == "" || s.Owner == m.Text("owner"))
}

// matches reports whether an original belongs to the selection.
func (s Selection) matches(m imageapi.Record) bool {
	isNamed := func(text string) bool {
		return strings.EqualFold(text, m.Text("id")) || imageapi.NamePattern(text).MatchString(m.Text("name"))
	}
	return s.allows(m) && (len(s.Images) == 0 || slices.ContainsFunc(s.Images, isNamed))
}

// matchesCopy reports whether the original of a marked copy has had a selected owner and visibility. The copy itself
// may have others.
func (r *Replicator) matchesCopy(copied imageapi.Record, m mark) bool {
	s := r.Selection
	isVisible := s.allowsVisibility(m.visibility) || r.Visibility == "" && s.allowsVisibility(copied.Text("visibility"))
	//mutate:replace cmd/glimpse/commands.TestOwnerSelectsNoCopyOfAnotherProject !r.isGivenAway(copied, m) && =>
	return !r.isGivenAway(copied, m) && isVisible && (s.Owner == "" || m.owner == m.digest(s.Owner))
}

// load returns the images for each element of Images, or all selected images under the key "". findIDs returns the ids
// that an id in Images stands for.
func (s Selection) load(
	ctx context.Context, from *imageapi.Session, findIDs func(string) []string,
) (map[string][]imageapi.Record, error) {
	var all memory[[]imageapi.Record]
	listAll := func() ([]imageapi.Record, error) { return from.ListRecords(ctx, s.query()) }
	if len(s.Images) == 0 {
		list, err := listAll()
		return map[string][]imageapi.Record{"": list}, err
	}
	found := map[string][]imageapi.Record{}
	for _, text := range s.Images {
		var err error
		if strings.ContainsAny(text, "*?") {
			var list []imageapi.Record
			list, err = all.get(listAll)
			name := imageapi.NamePattern(text)
			found[text] = keep(list, func(m imageapi.Record) bool { return name.MatchString(m.Text("name")) })
		} else {
			found[text], err = s.find(ctx, from, text, findIDs)
		}
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// find returns the image with this id, or else all images with this name.
func (s Selection) find(
	ctx context.Context, from *imageapi.Session, text string, findIDs func(string) []string,
) ([]imageapi.Record, error) {
	if image.IsID(text) {
		for _, id := range findIDs(text) {
			m, err := from.ShowRecord(ctx, id)
			if err == nil && s.allows(m) {
				return []imageapi.Record{m}, nil
			}
			if err != nil && imageapi.CodeOf(err) != imageapi.NotFound {
				return nil, err
			}
		}
	}
	q := s.query()
	q.Set("name", imageapi.NameFilter(text))
	return from.ListRecords(ctx, q)
}

// checkMatches returns an error for a selection, or a part of it, that matches neither an original nor a copy.
func (s Selection) checkMatches(originals, copies map[string][]imageapi.Record) error {
	for _, text := range slices.Sorted(maps.Keys(originals)) {
		switch {
		case len(originals[text])+len(copies[text]) > 0 || s.isAll():
		case text == "":
			return imageapi.Errorf(imageapi.NotFound, "the selection matches no image in the source, and no copy")
		default:
			return imageapi.Errorf(imageapi.NotFound, "the source has no selected image with the id or name %q", text)
		}
	}
	return nil
}

// keep returns a new list with the elements that are wanted.
func keep[T any](list []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !wanted(v) })
}

// indexByID returns the images of several lists by their ids.
func indexByID(lists ...[]imageapi.Record) map[string]imageapi.Record {
	found := map[string]imageapi.Record{}
	for _, m := range slices.Concat(lists...) {
		found[m.Text("id")] = m
	}
	return found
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
