package metadefs

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/engine"
)

// writer changes definitions in a transaction.
type writer struct {
	*engine.Tx
	dialect engine.Dialect
}

func (s *Store) write(ctx context.Context, op string, fn func(w *writer) error) error {
	return s.config.Write(ctx, op, func(tx *engine.Tx) error { return fn(&writer{tx, s.pool.Dialect}) })
}

// CreateNamespace stores a namespace with all its definitions.
func (s *Store) CreateNamespace(ctx context.Context, n metadef.Namespace) (stored metadef.Namespace, err error) {
	if err := checkNamespace(n); err != nil {
		return n, err
	}
	err = s.write(ctx, "create metadef namespace", func(w *writer) error {
		w.ExecUnique(alreadyExists("namespace", n.Name), "INSERT INTO metadef_namespaces (namespace, display_name, description, visibility, protected, owner, created_at, updated_at) VALUES ("+engine.Placeholders(8)+")",
			append(namespaceValues(n), w.TimeText(), w.TimeText())...)
		old, err := loadNamespace(ctx, w, n.Name, 0, "")
		if err != nil {
			return err
		}
		stored, err = w.updateMetadefs(old, n, registry.AllMetadefParts)
		if err == nil {
			s.config.AddEvents(w.Tx, nil, &stored)
		}
		return err
	})
	return stored, err
}

// UpdateNamespace changes a namespace and its definitions.
func (s *Store) UpdateNamespace(ctx context.Context, name string, parts registry.MetadefParts, fn func(*metadef.Namespace) error) (stored metadef.Namespace, err error) {
	err = s.write(ctx, "update metadef namespace", func(w *writer) error {
		old, err := loadNamespace(ctx, w, name, parts, w.dialect.ForUpdate())
		if err != nil {
			return err
		}
		changed := old
		changed.ResourceTypes, changed.Objects, changed.Tags = slices.Clone(old.ResourceTypes), slices.Clone(old.Objects), slices.Clone(old.Tags)
		changed.Properties = maps.Clone(old.Properties)
		if err := fn(&changed); err != nil {
			return engine.CallbackError{Err: err}
		}
		if err := checkNamespace(changed); err != nil {
			return err
		}
		w.touchNamespace(old)
		if values := namespaceValues(changed); !reflect.DeepEqual(values, namespaceValues(old)) {
			w.ExecUnique(alreadyExists("namespace", changed.Name), "UPDATE metadef_namespaces SET namespace = ?, display_name = ?, description = ?, visibility = ?, protected = ?, owner = ?, updated_at = ? WHERE id = ?",
				append(values, w.TimeText(), old.ID)...)
		}
		stored, err = w.updateMetadefs(old, changed, parts)
		if err == nil {
			s.config.AddEvents(w.Tx, &old, &stored)
		}
		return err
	})
	return stored, err
}

// touchNamespace writes the row of a locked namespace, and leaves its values as they were. In a cluster, only a write of this row
// rolls back a transaction that has locked the namespace on another server. A change of a definition would pass that lock.
func (w *writer) touchNamespace(n metadef.Namespace) {
	// A statement without a change would not reach the other servers.
	for _, displayName := range []any{engine.NewToken(), orNil(n.DisplayName)} {
		w.Exec("UPDATE metadef_namespaces SET display_name = ? WHERE id = ?", displayName, n.ID)
	}
}

func checkNamespace(n metadef.Namespace) error {
	return cmp.Or(registry.CheckText("namespace", n.Name, 80), registry.CheckOptionalText("display_name", n.DisplayName, 80),
		registry.CheckOptionalText("description", n.Description, 65535), registry.CheckText("owner", n.Owner, 255))
}

func namespaceValues(n metadef.Namespace) []any {
	return []any{n.Name, orNil(n.DisplayName), orNil(n.Description), n.Visibility, n.Protected, n.Owner}
}

func alreadyExists(kind, name string) string { return metadef.AlreadyExists(kind, name).Error() }

// updateMetadefs writes the differences between two versions of a locked namespace, and returns the new one.
func (w *writer) updateMetadefs(old, changed metadef.Namespace, parts registry.MetadefParts) (stored metadef.Namespace, err error) {
	if parts&registry.MetadefResourceTypes != 0 {
		w.updateAssociations(old, changed.ResourceTypes)
	}
	for part, table := range map[registry.MetadefParts]definitionTable{
		registry.MetadefProperties: properties, registry.MetadefObjects: objects, registry.MetadefTags: tags,
	} {
		if parts&part == 0 {
			continue
		}
		before, err := definitionRows(table, old)
		if err != nil {
			return stored, err
		}
		after, err := definitionRows(table, changed)
		if err != nil {
			return stored, err
		}
		if err := checkDefinitions(table, before, after); err != nil {
			return stored, err
		}
		w.updateDefinitions(table, old, before, after)
	}
	return loadNamespace(w.Ctx, w, changed.Name, parts, "")
}

// checkDefinitions checks the texts of the rows, and that a part does not grow without limit.
func checkDefinitions(t definitionTable, before, after []definitionRow) error {
	for _, r := range after {
		if err := registry.CheckText("The name of a "+t.kind, r.name, 80); err != nil {
			return err
		}
		for _, v := range r.values {
			if s, ok := v.(string); ok {
				if err := registry.CheckText("The definition of a "+t.kind, s, 65535); err != nil {
					return err
				}
			}
		}
	}
	size := func(all []definitionRow) (n int) {
		for _, r := range all {
			n += r.size()
		}
		return n
	}
	if n := len(after); n > registry.MaxMetadefs && n > len(before) {
		return image.Errorf(image.TooLarge, "A namespace can't have more than %d definitions of one kind.", registry.MaxMetadefs)
	}
	if n := size(after); n > registry.MaxMetadefBytes && n > size(before) {
		return image.Errorf(image.TooLarge, "The definitions of one kind in a namespace can't be larger than %d MiB.", registry.MaxMetadefBytes>>20)
	}
	return nil
}

// metadefBatch is the number of rows in one statement.
const metadefBatch = 200

func (w *writer) updateDefinitions(t definitionTable, n metadef.Namespace, before, after []definitionRow) {
	old := make(map[int64]definitionRow, len(before))
	for _, r := range before {
		old[r.id] = r
	}
	var added, moved []definitionRow
	for _, r := range after {
		is, ok := old[r.id]
		switch {
		case !ok:
			added = append(added, r)
		case !reflect.DeepEqual(is, r):
			moved = append(moved, r)
		}
		delete(old, r.id)
	}
	var gone []any
	for id := range old {
		gone = append(gone, id)
	}
	for ids := range slices.Chunk(gone, metadefBatch) {
		w.Exec("DELETE FROM "+t.name+" WHERE id IN ("+engine.Placeholders(len(ids))+")", ids...)
	}
	taken := alreadyExists(t.kind, "with this name")
	for _, r := range moved {
		var set strings.Builder
		set.WriteString("name = ?, updated_at = ?")
		for _, c := range t.columns {
			set.WriteString(", " + c + " = ?")
		}
		w.ExecUnique(taken, "UPDATE "+t.name+" SET "+set.String()+" WHERE id = ?", append(append([]any{r.name, w.TimeText()}, r.values...), r.id)...)
	}
	for rows := range slices.Chunk(added, metadefBatch) {
		columns := append([]string{"namespace_id", "name", "created_at", "updated_at"}, t.columns...)
		var args []any
		for _, r := range rows {
			args = append(append(args, n.ID, r.name, w.TimeText(), w.TimeText()), r.values...)
		}
		values := strings.Repeat("("+engine.Placeholders(len(columns))+"), ", len(rows))
		w.ExecUnique(taken, "INSERT INTO "+t.name+" ("+strings.Join(columns, ", ")+") VALUES "+strings.TrimSuffix(values, ", "), args...)
	}
}

// updateAssociations adds and removes associations, and creates missing resource types.
func (w *writer) updateAssociations(old metadef.Namespace, after []metadef.Association) {
	for _, a := range old.ResourceTypes {
		if !slices.ContainsFunc(after, func(b metadef.Association) bool { return b.ID == a.ID }) {
			w.Exec("DELETE FROM metadef_namespace_resource_types WHERE namespace_id = ? AND resource_type_id = ?", old.ID, a.ID)
		}
	}
	if len(after) > registry.MaxMetadefs {
		w.Fail(image.Errorf(image.TooLarge, "A namespace can't have more than %d resource types.", registry.MaxMetadefs))
		return
	}
	for _, a := range after {
		i := slices.IndexFunc(old.ResourceTypes, func(b metadef.Association) bool { return a.ID != 0 && b.ID == a.ID })
		switch {
		case i < 0:
			w.addAssociation(old, a)
		case !reflect.DeepEqual(old.ResourceTypes[i], a):
			w.Exec("UPDATE metadef_namespace_resource_types SET prefix = ?, properties_target = ?, updated_at = ? WHERE namespace_id = ? AND resource_type_id = ?",
				orNil(a.Prefix), orNil(a.Target), w.TimeText(), old.ID, a.ID)
		}
	}
}

func (w *writer) addAssociation(n metadef.Namespace, a metadef.Association) {
	for _, s := range []*string{&a.Name, a.Prefix, a.Target} {
		w.Fail(registry.CheckOptionalText("A resource type", s, 80))
	}
	w.Exec(w.dialect.InsertIgnore()+" metadef_resource_types (name, protected, created_at, updated_at) VALUES (?, 0, ?, ?)", a.Name, w.TimeText(), w.TimeText())
	if w.ExecUnique(alreadyExists("resource type", a.Name), "INSERT INTO metadef_namespace_resource_types (resource_type_id, namespace_id, properties_target, prefix, created_at, updated_at)"+
		" SELECT id, ?, ?, ?, ?, ? FROM metadef_resource_types WHERE name = ?", n.ID, orNil(a.Target), orNil(a.Prefix), w.TimeText(), w.TimeText(), a.Name) == 0 {
		w.Fail(image.Errorf(image.Conflict, "The resource type %s was deleted at the same time. Try again.", a.Name))
	}
}
