package metadefs

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

// nameTags returns the tags without their times.
func nameTags(all []metadef.Tag) []metadef.Tag {
	var names []metadef.Tag
	for _, t := range all {
		names = append(names, metadef.Tag{Name: t.Name})
	}
	return names
}

// listTags returns one page of the tags of a namespace.
func (a api) listTags(ctx context.Context, r Request) (Response, error) {
	p, err := parseParameters(r.Query)
	if err != nil {
		return Response{}, err
	}
	limit, err := p.limit(registry.MaxMetadefs)
	if err != nil {
		return Response{}, err
	}
	order, err := tagOrder(p)
	if err := cmp.Or(err, p.checkVisibility("shared")); err != nil {
		return Response{}, err
	}
	n, err := a.load(ctx, r, registry.MetadefTags, "get_metadef_tags")
	if err != nil {
		return Response{}, err
	}
	slices.SortFunc(n.Tags, order)
	if marker := p.Get("marker"); marker != "" {
		i := n.FindTag(marker)
		if i < 0 {
			return Response{}, metadef.NotFound("tag", marker)
		}
		n.Tags = n.Tags[i+1:]
	}
	n.Tags = n.Tags[:min(limit, len(n.Tags))]
	return respond(map[string]any{"tags": notNil(nameTags(n.Tags))}, nil)
}

// tagOrder returns the order of a list: by the requested key, the time of creation and the row.
func tagOrder(p parameters) (func(x, y metadef.Tag) int, error) {
	ascending, err := p.ascending()
	if err != nil {
		return nil, err
	}
	byKey := func(_, _ metadef.Tag) int { return 0 }
	switch p.Get("sort_key") {
	case "", "created_at":
	case "id":
		byKey = func(x, y metadef.Tag) int { return cmp.Compare(x.ID, y.ID) }
	case "name":
		byKey = func(x, y metadef.Tag) int { return strings.Compare(strings.ToLower(x.Name), strings.ToLower(y.Name)) }
	case "updated_at":
		byKey = func(x, y metadef.Tag) int { return x.UpdatedAt.Compare(y.UpdatedAt.Time) }
	default:
		return nil, image.Errorf(image.Invalid, "sort_key must be one of: created_at, id, name, updated_at.")
	}
	return func(x, y metadef.Tag) int {
		c := cmp.Or(byKey(x, y), x.CreatedAt.Compare(y.CreatedAt.Time), cmp.Compare(x.ID, y.ID))
		if !ascending {
			c = -c
		}
		return c
	}, nil
}

func (a api) getTag(ctx context.Context, r Request) (Response, error) {
	n, err := a.load(ctx, r, registry.MetadefTags, "get_metadef_tag")
	if err != nil {
		return Response{}, err
	}
	return respond(findTag(n, r.Name))
}

func findTag(n metadef.Namespace, name string) (metadef.Tag, error) {
	i := n.FindTag(name)
	if i < 0 {
		return metadef.Tag{}, metadef.NotFound("tag", name)
	}
	return n.Tags[i], nil
}

// createTag adds the tag that the path names.
func (a api) createTag(ctx context.Context, r Request) (Response, error) {
	if len(r.Body) > 0 {
		return Response{}, image.Errorf(image.Invalid, "A body is not expected with this request.")
	}
	to := metadef.Tag{Name: r.Name}
	if err := to.Check(); err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, registry.MetadefTags, "add_metadef_tag", func(n *metadef.Namespace) error {
		n.Tags = append(n.Tags, to)
		return nil
	})
	if err != nil {
		return Response{}, err
	}
	return respondCreated(findTag(n, r.Name))
}

// createTags replaces all tags, or adds to them with X-Openstack-Append. As in Glance, an empty list changes nothing.
func (a api) createTags(ctx context.Context, r Request) (Response, error) {
	list, err := metadef.ParseTags(r.Body)
	if err != nil {
		return Response{}, err
	}
	_, err = a.change(ctx, r, registry.MetadefTags, "add_metadef_tags", func(n *metadef.Namespace) error {
		if !isTrue(r.Append) && len(list) > 0 {
			n.Tags = nil
		}
		n.Tags = append(n.Tags, list...)
		return nil
	})
	return respondCreated(map[string]any{"tags": notNil(nameTags(list))}, err)
}

// isTrue reports whether a header has one of the values that Glance considers true.
func isTrue(v string) bool {
	return slices.Contains([]string{"t", "true", "on", "y", "yes", "1"}, strings.ToLower(strings.TrimSpace(v)))
}

// updateTag renames a tag.
func (a api) updateTag(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseTag(r.Body)
	if err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, registry.MetadefTags, "modify_metadef_tag", func(n *metadef.Namespace) error {
		i := n.FindTag(r.Name)
		if i < 0 {
			return metadef.NotFound("tag", r.Name)
		}
		n.Tags[i].Name = to.Name
		return nil
	})
	if err != nil {
		return Response{}, err
	}
	return respond(findTag(n, to.Name))
}
