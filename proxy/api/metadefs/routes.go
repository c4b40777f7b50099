package metadefs

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"glimpse/proxy/access/policy"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

// Config configures the API.
type Config struct {
	Registry     registry.Metadefs
	DefaultLimit int // namespaces of a page, if the request has no limit
	MaxLimit     int
}

// Route describes the requests with one method and path.
type Route struct {
	Method string
	Path   string // {namespace} and {name} stand for Request.Namespace and Request.Name
	Handle handler
}

type handler = func(context.Context, Request) (Response, error)

// Request is a request of an authenticated caller.
type Request struct {
	Namespace, Name string // parts of the path
	Query           string // parameters after the question mark
	Append          string // header X-Openstack-Append
	Body            []byte

	Project string // of the caller
	Admin   bool
	Allows  func(rule string, t policy.Target) bool // evaluates a policy rule for the caller
}

// Response is a successful response.
type Response struct {
	Code     int
	Location string // path of a new namespace
	Body     any    // converted to JSON; nil: no body
}

type api struct{ Config }

// Routes returns the routes of the API.
func Routes(c Config) []Route {
	a := api{c}
	const all = "/v2/metadefs/namespaces"
	const one = all + "/{namespace}"
	return []Route{
		{"GET", "/v2/metadefs/resource_types", a.listResourceTypes},
		{"GET", all, a.listNamespaces},
		{"POST", all, a.createNamespace},
		{"GET", one, a.getNamespace},
		{"PUT", one, a.updateNamespace},
		{"DELETE", one, a.deleteNamespace},
		{"GET", one + "/resource_types", a.listAssociations},
		{"POST", one + "/resource_types", a.createAssociation},
		{"DELETE", one + "/resource_types/{name}", a.deleteOne(registry.MetadefResourceTypes, "resource type", "remove_metadef_resource_type_association", func(n *metadef.Namespace, name string) bool {
			return remove(&n.ResourceTypes, slices.IndexFunc(n.ResourceTypes, func(a metadef.Association) bool { return a.Name == name }))
		})},
		{"GET", one + "/properties", a.listProperties},
		{"POST", one + "/properties", a.createProperty},
		{"DELETE", one + "/properties", a.deleteAll(registry.MetadefProperties)},
		{"GET", one + "/properties/{name}", a.getProperty},
		{"PUT", one + "/properties/{name}", a.updateProperty},
		{"DELETE", one + "/properties/{name}", a.deleteOne(registry.MetadefProperties, "property", "remove_metadef_property", func(n *metadef.Namespace, name string) bool {
			stored, ok := n.FindProperty(name)
			delete(n.Properties, stored)
			return ok
		})},
		{"GET", one + "/objects", a.listObjects},
		{"POST", one + "/objects", a.createObject},
		{"DELETE", one + "/objects", a.deleteAll(registry.MetadefObjects)},
		{"GET", one + "/objects/{name}", a.getObject},
		{"PUT", one + "/objects/{name}", a.updateObject},
		{"DELETE", one + "/objects/{name}", a.deleteOne(registry.MetadefObjects, "object", "delete_metadef_object", func(n *metadef.Namespace, name string) bool {
			return remove(&n.Objects, n.FindObject(name))
		})},
		{"GET", one + "/tags", a.listTags},
		{"POST", one + "/tags", a.createTags},
		{"DELETE", one + "/tags", a.deleteAll(registry.MetadefTags, "delete_metadef_tags")},
		{"GET", one + "/tags/{name}", a.getTag},
		{"POST", one + "/tags/{name}", a.createTag},
		{"PUT", one + "/tags/{name}", a.updateTag},
		{"DELETE", one + "/tags/{name}", a.deleteOne(registry.MetadefTags, "tag", "delete_metadef_tag", func(n *metadef.Namespace, name string) bool {
			return remove(&n.Tags, n.FindTag(name))
		})},
	}
}

func respond(body any, err error) (Response, error) {
	return Response{Code: http.StatusOK, Body: body}, err
}

func respondCreated(body any, err error) (Response, error) {
	return Response{Code: http.StatusCreated, Body: body}, err
}

func respondEmpty(err error) (Response, error) {
	return Response{Code: http.StatusNoContent}, err
}

// load returns the namespace of the request with the selected parts, if all rules allow the request.
func (a api) load(ctx context.Context, r Request, parts registry.MetadefParts, rules ...string) (metadef.Namespace, error) {
	n, err := a.Registry.Namespace(ctx, r.Namespace, parts)
	if err != nil {
		return n, err
	}
	return n, r.authorize(n, rules...)
}

// change calls fn with the namespace of the request and stores the changes, if the rule allows the request.
func (a api) change(ctx context.Context, r Request, parts registry.MetadefParts, rule string, fn func(*metadef.Namespace) error) (metadef.Namespace, error) {
	return a.Registry.UpdateNamespace(ctx, r.Namespace, parts, func(n *metadef.Namespace) error {
		if err := r.authorize(*n, rule); err != nil {
			return err
		}
		return fn(n)
	})
}

// deleteOne deletes the definition that the path names. find removes it, and returns false if there is none.
func (a api) deleteOne(part registry.MetadefParts, kind, rule string, find func(n *metadef.Namespace, name string) bool) handler {
	return func(ctx context.Context, r Request) (Response, error) {
		_, err := a.change(ctx, r, part, rule, func(n *metadef.Namespace) error {
			if !find(n, r.Name) {
				return metadef.NotFound(kind, r.Name)
			}
			return checkProtection(*n)
		})
		return respondEmpty(err)
	}
}

func remove[T any](list *[]T, i int) bool {
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	return i >= 0
}

// deleteAll deletes all definitions of one kind. Like Glance, it needs the permission to delete the namespace.
func (a api) deleteAll(part registry.MetadefParts, rules ...string) handler {
	return func(ctx context.Context, r Request) (Response, error) {
		_, err := a.change(ctx, r, part, "delete_metadef_namespace", func(n *metadef.Namespace) error {
			n.Properties, n.Objects, n.Tags = nil, nil, nil // only the selected part is stored
			return cmp.Or(r.authorize(*n, rules...), checkProtection(*n))
		})
		return respondEmpty(err)
	}
}

// checkProtection returns an error if nothing in the namespace may be deleted.
func checkProtection(n metadef.Namespace) error {
	//mutate:false TestProtectedNamespaceKeepsItsDefinitions
	if n.Protected {
		return image.Errorf(image.Forbidden, "The namespace %s is protected, so neither the namespace nor its definitions can be deleted.", n.Name)
	}
	return nil
}

// authorize checks policy rules for a namespace.
func (r Request) authorize(n metadef.Namespace, rules ...string) error {
	//mutate:false TestPrivateNamespaceIsHidden
	if !n.VisibleTo(r.Project, r.Admin) {
		return r.notFound()
	}
	return r.check(policy.Attributes{"project_id": policy.OrNone(n.Owner), "visibility": n.Visibility}, rules...)
}

// authorizeAll checks policy rules for the whole catalogue.
func (r Request) authorizeAll(rules ...string) error {
	return r.check(policy.Attributes{"project_id": policy.OrNone(r.Project)}, rules...)
}

// check returns NotFound if a rule forbids the request and the caller may not read the namespace.
func (r Request) check(t policy.Target, rules ...string) error {
	for _, rule := range rules {
		if r.Allows(rule, t) {
			continue
		}
		if rule == "get_metadef_namespace" || !r.Allows("get_metadef_namespace", t) {
			return r.notFound()
		}
		return image.Errorf(image.Forbidden, "You are not authorized to complete %s action.", rule)
	}
	return nil
}

// notFound returns the same error for hidden and missing namespaces.
func (r Request) notFound() error {
	if r.Namespace == "" {
		return image.Errorf(image.NotFound, "The resource could not be found.")
	}
	return metadef.NotFound("namespace", r.Namespace)
}
