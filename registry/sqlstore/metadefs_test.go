package sqlstore

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var metadefTests = testGroup{
	"a namespace is stored with all definitions": func(t *testing.T, r testRegistry) {
		want := fullNamespace("full")
		stored := createNamespace(t, r, want)
		if stored.CreatedAt.IsZero() || stored.UpdatedAt.IsZero() || stored.Tags[0].CreatedAt.IsZero() {
			t.Errorf("a time is missing: %+v", stored)
		}
		for _, got := range []metadef.Namespace{stored, getNamespace(t, r, "full")} {
			if d := cmp.Diff(want, got, sameMetadefs...); d != "" {
				t.Error(d)
			}
		}
		part, err := r.Namespace(t.Context(), "full", registry.MetadefTags)
		testkit.Must(t, err)
		if len(part.Tags) != 2 || part.Objects != nil || part.Properties != nil || part.ResourceTypes != nil {
			t.Errorf("other parts than tags: %+v", part)
		}
		types, err := r.ResourceTypes(t.Context())
		testkit.Must(t, err)
		for _, name := range []string{"A full", "B full"} {
			if !slices.ContainsFunc(types, func(x metadef.ResourceType) bool { return x.Name == name && !x.CreatedAt.IsZero() }) {
				t.Errorf("%s is missing in %v", name, types)
			}
		}
		_, err = r.Namespace(t.Context(), "missing", 0)
		checkKind(t, err, image.NotFound)
		_, err = r.Namespace(t.Context(), "🚀", 0)
		checkKind(t, err, image.NotFound)
	},
	"a change keeps the other definitions": func(t *testing.T, r testRegistry) {
		createNamespace(t, r, fullNamespace("before"))
		change := func(parts registry.MetadefParts, fn func(n *metadef.Namespace)) {
			t.Helper()
			_, err := r.UpdateNamespace(t.Context(), "before", parts, func(n *metadef.Namespace) error { fn(n); return nil })
			testkit.Must(t, err)
		}
		want := getNamespace(t, r, "before")
		change(0, func(n *metadef.Namespace) { n.Description, n.Protected = nil, false })
		want.Description, want.Protected = nil, false
		change(registry.MetadefProperties, func(n *metadef.Namespace) {
			n.Properties["c"] = n.Properties["a"] // renamed, with its id
			delete(n.Properties, "a")
		})
		want.Properties["c"] = want.Properties["a"]
		delete(want.Properties, "a")
		change(registry.MetadefObjects, func(n *metadef.Namespace) {
			n.Objects = append(n.Objects[1:], metadef.Object{Name: "new", Required: []string{}, Properties: map[string]metadef.Property{}})
		})
		want.Objects = append(want.Objects[1:], metadef.Object{Name: "new", Required: []string{}, Properties: map[string]metadef.Property{}})
		change(registry.MetadefTags, func(n *metadef.Namespace) { n.Tags[0].Name = "other" })
		want.Tags[0].Name = "other"
		change(registry.MetadefResourceTypes, func(n *metadef.Namespace) {
			n.ResourceTypes[0].Prefix = nil
			n.ResourceTypes = append(n.ResourceTypes[:1], metadef.Association{Name: "C"})
		})
		want.ResourceTypes[0].Prefix = nil
		want.ResourceTypes = append(want.ResourceTypes[:1], metadef.Association{Name: "C"})
		got := getNamespace(t, r, "before")
		if d := cmp.Diff(want, got, sameMetadefs...); d != "" {
			t.Error(d)
		}
		if got.Tags[0].ID != want.Tags[0].ID || got.Properties["c"].ID != want.Properties["c"].ID {
			t.Error("a renamed definition has a new row")
		}
	},
	"a refused change stores nothing": func(t *testing.T, r testRegistry) {
		want := createNamespace(t, r, fullNamespace("refused"))
		own := errors.New("no")
		if _, err := r.UpdateNamespace(t.Context(), "refused", registry.AllMetadefParts, func(n *metadef.Namespace) error {
			n.Name, n.Tags = "x", nil
			return own
		}); err != own { //nolint:errorlint // it must be the same error
			t.Error(err)
		}
		if err := r.DeleteNamespace(t.Context(), "refused", func(metadef.Namespace) error { return own }); err != own { //nolint:errorlint // as above
			t.Error(err)
		}
		_, err := r.UpdateNamespace(t.Context(), "refused", registry.AllMetadefParts, func(n *metadef.Namespace) error {
			n.Objects, n.Tags = nil, append(n.Tags, metadef.Tag{Name: "t"})
			return nil
		})
		checkKind(t, err, image.Conflict)
		_, err = r.UpdateNamespace(t.Context(), "missing", 0, func(*metadef.Namespace) error { return nil })
		checkKind(t, err, image.NotFound)
		n := fullNamespace("halfway")
		n.Tags = append(n.Tags, n.Tags[0])
		_, err = r.CreateNamespace(t.Context(), n)
		checkKind(t, err, image.Conflict)
		_, err = r.Namespace(t.Context(), "halfway", 0)
		checkKind(t, err, image.NotFound)
		if d := cmp.Diff(want, getNamespace(t, r, "refused"), sameMetadefs...); d != "" {
			t.Error(d)
		}
	},
	"parallel changes lose nothing": func(t *testing.T, r testRegistry) {
		createNamespace(t, r, metadef.Namespace{Name: "rush", Visibility: metadef.Private})
		const writers, each = 6, 5
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				for i := range each {
					name := fmt.Sprintf("%d-%d", w, i)
					if _, err := r.UpdateNamespace(t.Context(), "rush", registry.MetadefTags|registry.MetadefObjects|registry.MetadefResourceTypes, func(n *metadef.Namespace) error {
						n.Tags = append(n.Tags, metadef.Tag{Name: name})
						n.Objects = append(n.Objects, metadef.Object{Name: name})
						n.ResourceTypes = append(n.ResourceTypes, metadef.Association{Name: name})
						return nil
					}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if n := getNamespace(t, r, "rush"); len(n.Tags) != writers*each || len(n.Objects) != writers*each || len(n.ResourceTypes) != writers*each {
			t.Errorf("%d tags, %d objects and %d resource types of %d", len(n.Tags), len(n.Objects), len(n.ResourceTypes), writers*each)
		}
	},
	"names are unique": func(t *testing.T, r testRegistry) {
		createNamespace(t, r, fullNamespace("one"))
		createNamespace(t, r, fullNamespace("two"))
		_, err := r.CreateNamespace(t.Context(), fullNamespace("one"))
		checkKind(t, err, image.Conflict)
		for what, fn := range map[string]func(n *metadef.Namespace){
			"namespace": func(n *metadef.Namespace) { n.Name = "two" },
			"object":    func(n *metadef.Namespace) { n.Objects[0].Name = n.Objects[1].Name },
			"resource type": func(n *metadef.Namespace) {
				n.ResourceTypes = append(n.ResourceTypes, metadef.Association{Name: "A one"})
			},
		} {
			if _, err := r.UpdateNamespace(t.Context(), "one", registry.AllMetadefParts, func(n *metadef.Namespace) error { fn(n); return nil }); image.KindOf(err) != image.Conflict {
				t.Errorf("%s: %v", what, err)
			}
		}
	},
	"a deleted namespace takes its definitions": func(t *testing.T, r testRegistry) {
		createNamespace(t, r, fullNamespace("gone"))
		testkit.Must(t, r.DeleteNamespace(t.Context(), "gone", func(n metadef.Namespace) error {
			if !n.Protected {
				t.Errorf("the check gets %+v", n)
			}
			return nil
		}))
		checkKind(t, r.DeleteNamespace(t.Context(), "gone", func(metadef.Namespace) error { return nil }), image.NotFound)
		n := createNamespace(t, r, metadef.Namespace{Name: "gone", Visibility: metadef.Private})
		if len(n.Tags)+len(n.Objects)+len(n.Properties)+len(n.ResourceTypes) > 0 {
			t.Errorf("a new namespace has old definitions: %+v", n)
		}
		testkit.Must(t, r.DeleteMetadefs(t.Context()))
		if types, err := r.ResourceTypes(t.Context()); err != nil || len(types) > 0 {
			t.Errorf("%v %v after the deletion of everything", types, err)
		}
	},
	"pages have the requested order and are stable": func(t *testing.T, r testRegistry) {
		testkit.Must(t, r.DeleteMetadefs(t.Context()))
		for i, name := range []string{"c", "a", "d", "b", "e"} {
			n := metadef.Namespace{Name: name, Visibility: metadef.Private, Owner: "p", Protected: i%2 == 0}
			if i > 1 {
				n.DisplayName = new(fmt.Sprint("display ", i/3)) // others are null
			}
			createNamespace(t, r, n)
		}
		for _, key := range []string{"", "namespace", "display_name", "protected", "created_at", "updated_at", "id", "owner"} {
			for _, ascending := range []bool{true, false} {
				q := registry.NamespaceQuery{Admin: true, SortKey: key, Ascending: ascending, Limit: 10}
				want := namespaceNames(t, r, q)
				var got []string
				for q.Limit = 2; ; {
					page, err := r.Namespaces(t.Context(), q)
					testkit.Must(t, err)
					for _, n := range page {
						got = append(got, n.Name)
						q.Marker = n.Name
					}
					if len(page) < q.Limit {
						break
					}
				}
				if len(got) != 5 || strings.Join(got, " ") != want {
					t.Errorf("%q ascending=%v: pages %v, list %s", key, ascending, got, want)
				}
			}
		}
		if got := namespaceNames(t, r, registry.NamespaceQuery{Admin: true, SortKey: "namespace", Limit: 3}); got != "e d c" {
			t.Errorf("by name: %s", got)
		}
		if got := namespaceNames(t, r, registry.NamespaceQuery{Admin: true}); got != "" {
			t.Errorf("limit 0: %s", got)
		}
		_, err := r.Namespaces(t.Context(), registry.NamespaceQuery{Admin: true, SortKey: "(SELECT 1)", Limit: 1})
		checkKind(t, err, image.Invalid)
		_, err = r.Namespaces(t.Context(), registry.NamespaceQuery{Admin: true, Marker: "missing", Limit: 1})
		checkKind(t, err, image.NotFound)
		_, err = r.Namespaces(t.Context(), registry.NamespaceQuery{Project: "q", Marker: "a", Limit: 1})
		checkKind(t, err, image.NotFound) // hidden
	},
	"projects see their namespaces and public ones": func(t *testing.T, r testRegistry) {
		testkit.Must(t, r.DeleteMetadefs(t.Context()))
		for name, owner := range map[string]string{"p-private": "p", "p-public": "p", "q-private": "q", "none-private": ""} {
			_, visibility, _ := strings.Cut(name, "-")
			createNamespace(t, r, metadef.Namespace{Name: name, Visibility: visibility, Owner: owner, ResourceTypes: []metadef.Association{{Name: "T"}, {Name: name}}})
		}
		for _, c := range []struct {
			q    registry.NamespaceQuery
			want string
		}{
			{registry.NamespaceQuery{Admin: true}, "none-private p-private p-public q-private"},
			{registry.NamespaceQuery{Project: "p"}, "p-private p-public"},
			{registry.NamespaceQuery{Project: "q"}, "p-public q-private"},
			{registry.NamespaceQuery{}, "p-public"},
			{registry.NamespaceQuery{Project: "p", Visibility: "private"}, "p-private"},
			{registry.NamespaceQuery{Admin: true, ResourceTypes: []string{"T"}}, "none-private p-private p-public q-private"},
			{registry.NamespaceQuery{Project: "q", ResourceTypes: []string{"q-private", "p-private", "x"}}, "q-private"},
			{registry.NamespaceQuery{Admin: true, ResourceTypes: []string{""}}, ""},
		} {
			c.q.SortKey, c.q.Ascending, c.q.Limit = "namespace", true, 10
			if got := namespaceNames(t, r, c.q); got != c.want {
				t.Errorf("%+v: %s, want %s", c.q, got, c.want)
			}
		}
		page, err := r.Namespaces(t.Context(), registry.NamespaceQuery{Limit: 1})
		testkit.Must(t, err)
		if len(page) != 1 || len(page[0].ResourceTypes) != 2 {
			t.Errorf("without resource types: %+v", page)
		}
	},
	"a namespace does not grow without limit": func(t *testing.T, r testRegistry) {
		createNamespace(t, r, metadef.Namespace{Name: "large", Visibility: metadef.Private})
		add := func(count, size int) error {
			_, err := r.UpdateNamespace(t.Context(), "large", registry.MetadefObjects, func(n *metadef.Namespace) error {
				for range count {
					n.Objects = append(n.Objects, metadef.Object{Name: fmt.Sprint(len(n.Objects)), Description: new(strings.Repeat("x", size))})
				}
				return nil
			})
			return err
		}
		checkKind(t, add(registry.MaxMetadefs+1, 0), image.TooLarge)
		checkKind(t, add(100, 50_000), image.TooLarge)
		checkKind(t, add(1, 70_000), image.Invalid)
		testkit.Must(t, add(300, 100))
	},
}

// fullNamespace returns a namespace with two definitions of each kind.
func fullNamespace(name string) metadef.Namespace {
	var n metadef.Namespace
	b := fmt.Sprintf(`{"namespace": %q, "display_name": "Full", "description": "Ö", "visibility": "public", "protected": true, "owner": "p",
		"resource_type_associations": [{"name": "A %[1]s", "prefix": "a_", "properties_target": "image"}, {"name": "B %[1]s"}],
		"properties": {"a": {"title": "🚀", "type": "integer", "minimum": 1, "default": 5}, "b": {"name": "b", "title": "B", "type": "array", "items": {"type": "string", "enum": ["x"]}}},
		"objects": [{"name": "o", "description": "O", "required": ["x", "y"], "properties": {"x": {"title": "X", "type": "string"}}}, {"name": "empty", "required": [], "properties": {}}],
		"tags": [{"name": "t"}, {"name": "ü"}]}`, name)
	n, err := metadef.ParseNamespace([]byte(b))
	if err != nil {
		panic(err)
	}
	return n
}

// sameMetadefs ignores the ids of rows and the times.
var sameMetadefs = []cmp.Option{
	cmpopts.IgnoreTypes(metadef.Time{}),
	cmpopts.IgnoreFields(metadef.Namespace{}, "ID"), cmpopts.IgnoreFields(metadef.Association{}, "ID"), cmpopts.IgnoreFields(metadef.Object{}, "ID"), cmpopts.IgnoreFields(metadef.Tag{}, "ID"),
	cmp.Transformer("JSON", func(p metadef.Property) string { return metadefJSON(p) }),
}

func createNamespace(t *testing.T, r testRegistry, n metadef.Namespace) metadef.Namespace {
	t.Helper()
	stored, err := r.CreateNamespace(t.Context(), n)
	testkit.Must(t, err)
	return stored
}

func getNamespace(t *testing.T, r testRegistry, name string) metadef.Namespace {
	t.Helper()
	n, err := r.Namespace(t.Context(), name, registry.AllMetadefParts)
	testkit.Must(t, err)
	return n
}

func namespaceNames(t *testing.T, r testRegistry, q registry.NamespaceQuery) string {
	t.Helper()
	page, err := r.Namespaces(t.Context(), q)
	testkit.Must(t, err)
	var names []string
	for _, n := range page {
		names = append(names, n.Name)
	}
	return strings.Join(names, " ")
}

func metadefJSON(p metadef.Property) string {
	b, err := json.Marshal(p, json.Deterministic(true))
	if err != nil {
		panic(err)
	}
	return string(b)
}
