package notifications

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/metadef"
)

// NamespaceChanged returns the events of a change. Definitions with the same id are the same, even with other names.
func (s Source) NamespaceChanged(before, after *metadef.Namespace) []registry.Event {
	switch {
	case after == nil:
		return s.build("metadef_namespace.delete", info, before.Name, deleted(namespacePayload(*before, before.Name)))
	case before == nil:
		return append(s.build("metadef_namespace.create", info, after.Name, namespacePayload(*after, after.Name)), s.definitionsChanged(metadef.Namespace{}, *after)...)
	}
	var all []registry.Event
	if !sameNamespace(*before, *after) {
		all = s.build("metadef_namespace.update", info, after.Name, namespacePayload(*after, before.Name))
	}
	return append(all, s.definitionsChanged(*before, *after)...)
}

func sameNamespace(a, b metadef.Namespace) bool {
	return a.Name == b.Name && equal(a.DisplayName, b.DisplayName) && equal(a.Description, b.Description) && a.Visibility == b.Visibility && a.Protected == b.Protected && a.Owner == b.Owner
}

func equal(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// definition is a definition of any kind.
type definition struct {
	id      int64
	name    string
	payload object // without its former name
}

// definitionsChanged compares all definitions of two versions of a namespace.
func (s Source) definitionsChanged(before, after metadef.Namespace) (all []registry.Event) {
	for _, kind := range []struct {
		name, plural string
		list         func(metadef.Namespace) []definition
	}{
		{"metadef_object", "objects", objects},
		{"metadef_property", "properties", properties},
		{"metadef_tag", "tags", tags},
		{"metadef_resource_type", "", resourceTypes},
	} {
		old, changed := kind.list(before), kind.list(after)
		if len(old) > 1 && len(changed) == 0 && kind.plural != "" {
			all = append(all, s.build("metadef_namespace.delete_"+kind.plural, info, after.Name, namespacePayload(after, after.Name))...)
			continue
		}
		all = append(all, s.compare(kind.name, after.Name, old, changed)...)
	}
	return all
}

func (s Source) compare(kind, namespace string, before, after []definition) (all []registry.Event) {
	find := func(list []definition, id int64) int {
		return slices.IndexFunc(list, func(d definition) bool { return d.id == id })
	}
	add := func(event string, d definition, oldName string) {
		d.payload["namespace"], d.payload["name_old"] = namespace, oldName
		all = append(all, s.build(kind+"."+event, info, namespace, d.payload)...)
	}
	for _, d := range before {
		if find(after, d.id) < 0 {
			deleted(d.payload)
			add("delete", d, d.name)
		}
	}
	for _, d := range after {
		i := find(before, d.id)
		if i < 0 {
			add("create", d, d.name)
		} else if encoded(d.payload) != encoded(before[i].payload) {
			add("update", d, before[i].name)
		}
	}
	return all
}

func encoded(payload any) string {
	b, err := json.Marshal(payload)
	if err != nil { // payloads consist of plain values
		panic(err)
	}
	return string(b)
}

func deleted(payload object) object {
	payload["deleted"], payload["deleted_at"] = true, formatTime(time.Now())
	return payload
}

func namespacePayload(n metadef.Namespace, oldName string) object {
	return object{
		"namespace": n.Name, "namespace_old": oldName, "display_name": n.DisplayName, "protected": n.Protected, "visibility": n.Visibility, "owner": orNull(n.Owner),
		"description": n.Description, "created_at": formatTime(n.CreatedAt.Time), "updated_at": formatTime(n.UpdatedAt.Time), "deleted": false, "deleted_at": nil,
	}
}

func objects(n metadef.Namespace) (all []definition) {
	for _, o := range n.Objects {
		list := []object{}
		for _, name := range sortedNames(o.Properties) {
			p := schemaPayload(o.Properties[name])
			p["name"] = name
			list = append(list, p)
		}
		all = append(all, definition{o.ID, o.Name, object{
			"name": o.Name, "properties": list, "required": o.Required, "description": o.Description,
			"created_at": formatTime(o.CreatedAt.Time), "updated_at": formatTime(o.UpdatedAt.Time), "deleted": false, "deleted_at": nil,
		}})
	}
	return all
}

func properties(n metadef.Namespace) (all []definition) {
	for _, name := range sortedNames(n.Properties) {
		p := schemaPayload(n.Properties[name])
		p["name"], p["deleted"], p["deleted_at"] = name, false, nil
		all = append(all, definition{n.Properties[name].ID, name, p})
	}
	return all
}

func tags(n metadef.Namespace) (all []definition) {
	for _, t := range n.Tags {
		all = append(all, definition{t.ID, t.Name, object{
			"name": t.Name, "created_at": formatTime(t.CreatedAt.Time), "updated_at": formatTime(t.UpdatedAt.Time), "deleted": false, "deleted_at": nil,
		}})
	}
	return all
}

func resourceTypes(n metadef.Namespace) (all []definition) {
	for _, a := range n.ResourceTypes {
		all = append(all, definition{a.ID, a.Name, object{
			"name": a.Name, "prefix": a.Prefix, "properties_target": a.Target,
			"created_at": formatTime(a.CreatedAt.Time), "updated_at": formatTime(a.UpdatedAt.Time), "deleted": false, "deleted_at": nil,
		}})
	}
	return all
}

// schemaPayload returns the fields of a property that Glance sends, with null for missing ones.
func schemaPayload(p metadef.Property) object {
	var known object
	if err := json.Unmarshal([]byte(encoded(object{"p": p})), &known); err != nil {
		panic(err) // encoded returns valid JSON
	}
	values, _ := known["p"].(object)
	payload := object{}
	for _, name := range []string{
		"type", "title", "description", "default", "minimum", "maximum", "enum", "pattern", "minLength", "maxLength", "confidential", "items", "uniqueItems", "minItems", "maxItems", "additionalItems",
	} {
		payload[name] = values[name]
	}
	return payload
}

func sortedNames(all map[string]metadef.Property) []string {
	return slices.Sorted(maps.Keys(all))
}
