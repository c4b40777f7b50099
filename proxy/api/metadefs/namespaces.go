package metadefs

import (
	"cmp"
	"context"
	"net/url"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

const namespacesPath = "/v2/metadefs/namespaces"

// namespacePage is one page of a list.
type namespacePage struct {
	First      string              `json:"first"`
	Next       string              `json:"next,omitzero"`
	Namespaces []metadef.Namespace `json:"namespaces"`
	Schema     string              `json:"schema"`
}

// listNamespaces returns one page of the namespaces that the caller may read.
func (a api) listNamespaces(ctx context.Context, r Request) (Response, error) {
	p, err := parseParameters(r.Query)
	if err != nil {
		return Response{}, err
	}
	q, err := a.namespaceQuery(p)
	if err != nil {
		return Response{}, err
	}
	if err := r.authorizeAll("get_metadef_namespaces", "list_metadef_resource_types"); err != nil {
		return Response{}, err
	}
	q.Project, q.Admin = r.Project, r.Admin
	found, err := a.Registry.Namespaces(ctx, q)
	page := namespacePage{First: p.link(namespacesPath, ""), Namespaces: []metadef.Namespace{}, Schema: "/v2/schemas/metadefs/namespaces"}
	for _, n := range found {
		if r.authorize(n, "get_metadef_namespace") == nil {
			page.Namespaces = append(page.Namespaces, withLinks(n))
		}
	}
	if len(found) > 0 && len(found) == q.Limit {
		page.Next = p.link(namespacesPath, found[len(found)-1].Name)
	}
	return respond(page, err)
}

func (a api) namespaceQuery(p parameters) (registry.NamespaceQuery, error) {
	q := registry.NamespaceQuery{Visibility: p.Get("visibility"), SortKey: p.Get("sort_key"), Marker: p.Get("marker")}
	if p.Has("resource_types") {
		q.ResourceTypes = strings.Split(p.Get("resource_types"), ",")
	}
	var err error
	if q.Limit, err = p.limit(a.DefaultLimit); err != nil {
		return q, err
	}
	q.Limit = min(q.Limit, a.MaxLimit)
	if q.Ascending, err = p.ascending(); err != nil {
		return q, err
	}
	return q, cmp.Or(image.CheckValues("resource_types", len(q.ResourceTypes)), p.checkVisibility(), q.Validate())
}

func withLinks(n metadef.Namespace) metadef.Namespace {
	n.Links = metadef.Links{Self: namespacesPath + "/" + n.Name, Schema: "/v2/schemas/metadefs/namespace"}
	return n
}

// createNamespace stores a namespace with its definitions. The response repeats the request.
func (a api) createNamespace(ctx context.Context, r Request) (Response, error) {
	n, err := metadef.ParseNamespace(r.Body)
	if err != nil {
		return Response{}, err
	}
	rules := []string{"add_metadef_namespace"}
	for _, part := range []struct {
		size int
		rule string
	}{
		{len(n.ResourceTypes), "add_metadef_resource_type_association"},
		{len(n.Objects), "add_metadef_object"},
		{len(n.Properties), "add_metadef_property"},
		{len(n.Tags), "add_metadef_tag"},
	} {
		if part.size > 0 {
			rules = append(rules, part.rule)
		}
	}
	if err := r.authorizeAll(rules...); err != nil {
		return Response{}, err
	}
	n.Visibility, n.Owner = cmp.Or(n.Visibility, metadef.Private), cmp.Or(n.Owner, r.Project)
	stored, err := a.Registry.CreateNamespace(ctx, n)
	n.CreatedAt, n.UpdatedAt = stored.CreatedAt, stored.UpdatedAt
	response, err := respondCreated(withLinks(n), err)
	response.Location = namespacesPath + "/" + url.PathEscape(n.Name)
	return response, err
}

// getNamespace returns a namespace with all definitions, and with resource_type, the prefix of its properties.
func (a api) getNamespace(ctx context.Context, r Request) (Response, error) {
	p, err := parseParameters(r.Query)
	if err == nil {
		err = p.checkVisibility()
	}
	if err != nil {
		return Response{}, err
	}
	n, err := a.load(ctx, r, registry.AllMetadefParts, "get_metadef_namespace", "list_metadef_resource_types", "get_metadef_objects", "get_metadef_properties", "get_metadef_tags")
	if err != nil {
		return Response{}, err
	}
	if i := n.FindResourceType(p.Get("resource_type")); i >= 0 && n.ResourceTypes[i].Prefix != nil {
		addPrefix(&n, *n.ResourceTypes[i].Prefix)
	}
	for i, o := range n.Objects {
		n.Objects[i] = linkObject(r.Namespace, o)
	}
	n.Tags = nameTags(n.Tags)
	if len(n.Properties) == 0 {
		n.Properties = nil
	}
	return respond(withLinks(n), nil)
}

// addPrefix changes the names of all properties.
func addPrefix(n *metadef.Namespace, prefix string) {
	rename := func(old map[string]metadef.Property) map[string]metadef.Property {
		renamed := make(map[string]metadef.Property, len(old))
		for name, p := range old {
			renamed[prefix+name] = p
		}
		return renamed
	}
	n.Properties = rename(n.Properties)
	for i, o := range n.Objects {
		n.Objects[i].Properties = rename(o.Properties)
		for j, name := range o.Required {
			o.Required[j] = prefix + name
		}
	}
}

// updateNamespace replaces the attributes of a namespace. Its definitions stay.
func (a api) updateNamespace(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseNamespace(r.Body)
	if err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, 0, "modify_metadef_namespace", func(n *metadef.Namespace) error {
		n.Name, n.DisplayName, n.Description, n.Protected = to.Name, to.DisplayName, to.Description, to.Protected
		n.Visibility, n.Owner = cmp.Or(to.Visibility, metadef.Private), cmp.Or(to.Owner, r.Project)
		return nil
	})
	return respond(withLinks(n), err)
}

func (a api) deleteNamespace(ctx context.Context, r Request) (Response, error) {
	return respondEmpty(a.Registry.DeleteNamespace(ctx, r.Namespace, func(n metadef.Namespace) error {
		return cmp.Or(r.authorize(n, "delete_metadef_namespace"), checkProtection(n))
	}))
}
