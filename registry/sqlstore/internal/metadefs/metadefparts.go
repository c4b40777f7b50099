package metadefs

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/engine"
)

// loadParts adds the selected parts to a namespace.
func loadParts(ctx context.Context, q engine.Querier, n *metadef.Namespace, parts registry.MetadefParts) error {
	if parts&registry.MetadefResourceTypes != 0 {
		one := []metadef.Namespace{*n}
		if err := loadAssociations(ctx, q, one); err != nil {
			return err
		}
		n.ResourceTypes = one[0].ResourceTypes
	}
	if parts&registry.MetadefProperties != 0 {
		n.Properties = map[string]metadef.Property{}
		if err := readDefinitions(ctx, q, properties, n.ID, func(c []engine.Cell) error {
			var p metadef.Property
			err := decodeSchema(c[4], &p)
			p.ID = c[0].Int()
			n.Properties[c[1].String] = p
			return err
		}); err != nil {
			return err
		}
	}
	if parts&registry.MetadefObjects != 0 {
		if err := readDefinitions(ctx, q, objects, n.ID, func(c []engine.Cell) (err error) {
			o := metadef.Object{ID: c[0].Int(), Name: c[1].String, Description: c[4].StringPtr(), Required: []string{}, Properties: map[string]metadef.Property{}}
			if c[5].String != "" {
				o.Required = strings.Split(c[5].String, ",")
			}
			if err := decodeSchema(c[6], &o.Properties); err != nil {
				return err
			}
			o.CreatedAt, o.UpdatedAt, err = metadefTimes(c[2], c[3])
			n.Objects = append(n.Objects, o)
			return err
		}); err != nil {
			return err
		}
	}
	if parts&registry.MetadefTags != 0 {
		return readDefinitions(ctx, q, tags, n.ID, func(c []engine.Cell) (err error) {
			t := metadef.Tag{ID: c[0].Int(), Name: c[1].String}
			t.CreatedAt, t.UpdatedAt, err = metadefTimes(c[2], c[3])
			n.Tags = append(n.Tags, t)
			return err
		})
	}
	return nil
}

// loadAssociations adds the resource types to all namespaces.
func loadAssociations(ctx context.Context, q engine.Querier, all []metadef.Namespace) error {
	ids := make([]any, len(all))
	at := map[int64]*metadef.Namespace{}
	for i, n := range all {
		ids[i], at[n.ID] = n.ID, &all[i]
	}
	_, err := engine.QueryRows(ctx, q, func(c []engine.Cell) (a metadef.Association, err error) {
		a = metadef.Association{ID: c[1].Int(), Name: c[2].String, Prefix: c[3].StringPtr(), Target: c[4].StringPtr()}
		a.CreatedAt, a.UpdatedAt, err = metadefTimes(c[5], c[6])
		n := at[c[0].Int()]
		n.ResourceTypes = append(n.ResourceTypes, a)
		return a, err
	}, "SELECT a.namespace_id, t.id, t.name, a.prefix, a.properties_target, a.created_at, a.updated_at FROM metadef_namespace_resource_types a"+
		" JOIN metadef_resource_types t ON t.id = a.resource_type_id WHERE a.namespace_id IN ("+engine.Placeholders(len(ids))+") ORDER BY t.id", ids...)
	return err
}

// definitionTable is a table with definitions of namespaces.
type definitionTable struct {
	name    string
	kind    string   // for messages
	columns []string // after id, name, created_at and updated_at
}

var (
	properties = definitionTable{"metadef_properties", "property", []string{"json_schema"}}
	objects    = definitionTable{"metadef_objects", "object", []string{"description", "required", "json_schema"}}
	tags       = definitionTable{"metadef_tags", "tag", nil}
)

// maxReadBytes limits the memory of a part that another program has written.
const maxReadBytes = 4 * registry.MaxMetadefBytes

// readDefinitions calls fn with each row of a namespace, in the order of their creation.
func readDefinitions(ctx context.Context, q engine.Querier, t definitionTable, namespace int64, fn func([]engine.Cell) error) error {
	names := strings.Join(append([]string{"id", "name", "created_at", "updated_at"}, t.columns...), ", ")
	size := 0
	for c, err := range engine.ReadRows(ctx, q, "SELECT "+names+" FROM "+t.name+" WHERE namespace_id = ? ORDER BY id", namespace) {
		if err != nil {
			return err
		}
		for _, one := range c {
			size += len(one.String)
		}
		if size > maxReadBytes {
			return image.Errorf(image.TooLarge, "The definitions of this namespace are larger than %d MiB. It can only be deleted.", maxReadBytes>>20)
		}
		if err := fn(c); err != nil {
			return fmt.Errorf("%s %s: %w", t.name, c[0].String, err)
		}
	}
	return nil
}

func decodeSchema(c engine.Cell, to any) error {
	if c.String == "" {
		return nil
	}
	return json.Unmarshal([]byte(c.String), to)
}

// encodeSchema returns JSON in ASCII, as Glance does, so that the column stores all characters.
func encodeSchema(v any) (string, error) {
	b, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		return "", err
	}
	var text strings.Builder
	for _, r := range string(b) {
		if r < 0x80 {
			text.WriteRune(r)
		} else {
			engine.WriteEscaped(&text, r)
		}
	}
	return text.String(), nil
}

// definitionRow is a row of a definitionTable.
type definitionRow struct {
	id     int64 // 0: a new row
	name   string
	values []any // of the table's columns: string or nil
}

func (r definitionRow) size() int {
	n := len(r.name)
	for _, v := range r.values {
		if s, ok := v.(string); ok {
			n += len(s)
		}
	}
	return n
}

// definitionRows returns the rows of one table.
func definitionRows(t definitionTable, n metadef.Namespace) (all []definitionRow, err error) {
	switch t.name {
	case properties.name:
		for _, name := range slices.Sorted(maps.Keys(n.Properties)) {
			schema, err := encodeSchema(n.Properties[name])
			if err != nil {
				return nil, err
			}
			all = append(all, definitionRow{n.Properties[name].ID, name, []any{schema}})
		}
	case objects.name:
		for _, o := range n.Objects {
			schema, err := encodeSchema(o.Properties)
			if err != nil {
				return nil, err
			}
			all = append(all, definitionRow{o.ID, o.Name, []any{orNil(o.Description), orNil(join(o.Required)), schema}})
		}
	case tags.name:
		for _, tag := range n.Tags {
			all = append(all, definitionRow{tag.ID, tag.Name, nil})
		}
	}
	return all, nil
}

func join(names []string) *string {
	if len(names) == 0 {
		return nil
	}
	return new(strings.Join(names, ","))
}

func orNil(s *string) any {
	if s == nil {
		return nil
	}
	return *s
}
