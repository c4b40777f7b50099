package metadefs

import (
	"cmp"
	"context"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

func linkObject(namespace string, o metadef.Object) metadef.Object {
	o.Links = metadef.Links{Self: namespacesPath + "/" + namespace + "/objects/" + o.Name, Schema: "/v2/schemas/metadefs/object"}
	return o
}

// listObjects returns all objects of a namespace. As in Glance, a limit is checked but does not divide the list.
func (a api) listObjects(ctx context.Context, r Request) (Response, error) {
	if err := checkObjectParameters(r.Query); err != nil {
		return Response{}, err
	}
	n, err := a.load(ctx, r, registry.MetadefObjects, "get_metadef_objects")
	if err != nil {
		return Response{}, err
	}
	if r.authorize(n, "get_metadef_object") != nil {
		n.Objects = nil
	}
	for i, o := range n.Objects {
		n.Objects[i] = linkObject(r.Namespace, o)
	}
	return respond(map[string]any{"objects": notNil(n.Objects), "schema": "v2/schemas/metadefs/objects"}, nil)
}

func checkObjectParameters(query string) error {
	p, err := parseParameters(query)
	if err != nil {
		return err
	}
	limit, err := p.limit(1)
	if err == nil && limit == 0 {
		err = image.Errorf(image.Invalid, "limit must be positive.")
	}
	_, sortErr := p.ascending()
	return cmp.Or(err, sortErr, p.checkVisibility("shared"))
}

func (a api) getObject(ctx context.Context, r Request) (Response, error) {
	n, err := a.load(ctx, r, registry.MetadefObjects, "get_metadef_object")
	if err != nil {
		return Response{}, err
	}
	i := n.FindObject(r.Name)
	if i < 0 {
		return Response{}, metadef.NotFound("object", r.Name)
	}
	return respond(linkObject(r.Namespace, n.Objects[i]), nil)
}

func (a api) createObject(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseObject(r.Body)
	if err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, registry.MetadefObjects, "add_metadef_object", func(n *metadef.Namespace) error {
		n.Objects = append(n.Objects, to)
		return nil
	})
	return respondCreated(repeatObject(r.Namespace, to, n), err)
}

// repeatObject returns the object of the request with the times of the stored object.
func repeatObject(namespace string, o metadef.Object, stored metadef.Namespace) metadef.Object {
	if i := stored.FindObject(o.Name); i >= 0 {
		o.CreatedAt, o.UpdatedAt = stored.Objects[i].CreatedAt, stored.Objects[i].UpdatedAt
	}
	return linkObject(namespace, o)
}

func (a api) updateObject(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseObject(r.Body)
	if err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, registry.MetadefObjects, "modify_metadef_object", func(n *metadef.Namespace) error {
		i := n.FindObject(r.Name)
		if i < 0 {
			return metadef.NotFound("object", r.Name)
		}
		to.ID = n.Objects[i].ID
		n.Objects[i] = to
		return nil
	})
	return respond(repeatObject(r.Namespace, to, n), err)
}

func (a api) listProperties(ctx context.Context, r Request) (Response, error) {
	n, err := a.load(ctx, r, registry.MetadefProperties, "get_metadef_properties")
	return respond(map[string]any{"properties": n.Properties}, err)
}

// getProperty returns a property. With the parameter resource_type, its name in the path has the type's prefix.
func (a api) getProperty(ctx context.Context, r Request) (Response, error) {
	p, err := parseParameters(r.Query)
	if err != nil {
		return Response{}, err
	}
	n, err := a.load(ctx, r, registry.MetadefProperties|registry.MetadefResourceTypes, "get_metadef_property")
	if err != nil {
		return Response{}, err
	}
	name := r.Name
	if resourceType := p.Get("resource_type"); resourceType != "" {
		if err := r.authorize(n, "get_metadef_resource_type"); err != nil {
			return Response{}, err
		}
		i := n.FindResourceType(resourceType)
		if i < 0 {
			return Response{}, metadef.NotFound("resource type", resourceType)
		}
		prefix, ok := n.ResourceTypes[i].Prefix, false
		if prefix != nil && *prefix != "" {
			name, ok = strings.CutPrefix(name, *prefix)
		}
		if !ok {
			return Response{}, metadef.NotFound("property", r.Name)
		}
	}
	stored, ok := n.FindProperty(name)
	if !ok {
		return Response{}, metadef.NotFound("property", r.Name)
	}
	found := n.Properties[stored]
	found.Name = &stored
	return respond(found, nil)
}

func (a api) createProperty(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseProperty(r.Body)
	if err != nil {
		return Response{}, err
	}
	_, err = a.change(ctx, r, registry.MetadefProperties, "add_metadef_property", func(n *metadef.Namespace) error {
		return putProperty(n, to)
	})
	return respondCreated(to, err)
}

// putProperty adds a property unless the name exists. The database refuses names that differ in case only.
func putProperty(n *metadef.Namespace, p metadef.Property) error {
	if _, exists := n.Properties[*p.Name]; exists {
		return metadef.AlreadyExists("property", *p.Name)
	}
	n.Properties[*p.Name] = p
	return nil
}

func (a api) updateProperty(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseProperty(r.Body)
	if err != nil {
		return Response{}, err
	}
	_, err = a.change(ctx, r, registry.MetadefProperties, "modify_metadef_property", func(n *metadef.Namespace) error {
		stored, ok := n.FindProperty(r.Name)
		if !ok {
			return metadef.NotFound("property", r.Name)
		}
		to.ID = n.Properties[stored].ID
		delete(n.Properties, stored)
		return putProperty(n, to)
	})
	return respond(to, err)
}

// listResourceTypes returns the resource types of the whole catalogue.
func (a api) listResourceTypes(ctx context.Context, r Request) (Response, error) {
	if err := r.authorizeAll("list_metadef_resource_types"); err != nil {
		return Response{}, err
	}
	all, err := a.Registry.ResourceTypes(ctx)
	return respond(map[string]any{"resource_types": notNil(all)}, err)
}

// notNil returns a list that becomes [] in JSON if it is empty.
func notNil[T any](all []T) []T {
	if all == nil {
		return []T{}
	}
	return all
}

// listAssociations returns the resource types that a namespace applies to.
func (a api) listAssociations(ctx context.Context, r Request) (Response, error) {
	n, err := a.load(ctx, r, registry.MetadefResourceTypes, "list_metadef_resource_types")
	if err != nil {
		return Response{}, err
	}
	if r.authorize(n, "get_metadef_resource_type") != nil {
		n.ResourceTypes = nil
	}
	return respond(map[string]any{"resource_type_associations": notNil(n.ResourceTypes)}, nil)
}

func (a api) createAssociation(ctx context.Context, r Request) (Response, error) {
	to, err := metadef.ParseAssociation(r.Body)
	if err != nil {
		return Response{}, err
	}
	n, err := a.change(ctx, r, registry.MetadefResourceTypes, "add_metadef_resource_type_association", func(n *metadef.Namespace) error {
		n.ResourceTypes = append(n.ResourceTypes, to)
		return nil
	})
	if i := n.FindResourceType(to.Name); i >= 0 {
		to = n.ResourceTypes[i]
	}
	return respondCreated(to, err)
}
