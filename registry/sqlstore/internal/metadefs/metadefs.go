package metadefs

import (
	"cmp"
	"context"
	"database/sql"
	"slices"

	"glimpse/registry"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/engine"
)

// Config connects the changes of definitions with the rest of the registry.
type Config struct {
	// Write is engine.Pool.Write with the checks that all writes of the registry need.
	Write func(ctx context.Context, op string, fn func(*engine.Tx) error) error
	// AddEvents stores the events of a change in its transaction. nil stands for a namespace that does not exist.
	AddEvents func(tx *engine.Tx, before, after *metadef.Namespace)
}

// Store implements registry.Metadefs.
type Store struct {
	pool   *engine.Pool
	config Config
}

// New returns the Store of a database.
func New(pool *engine.Pool, cfg Config) *Store { return &Store{pool: pool, config: cfg} }

const namespaceColumns = "i.id, i.namespace, i.display_name, i.description, i.visibility, i.protected, i.owner, i.created_at, i.updated_at"

// Namespaces returns one page of namespaces with their resource types.
func (s *Store) Namespaces(ctx context.Context, q registry.NamespaceQuery) ([]metadef.Namespace, error) {
	defer s.pool.Observe("metadef namespaces")()
	if err := q.Validate(); err != nil {
		return nil, err
	}
	if q.Limit <= 0 {
		return nil, nil
	}
	page, err := s.queryNamespaces(ctx, q)
	return page, s.pool.Wrap(ctx, "metadef namespaces", err)
}

func (s *Store) queryNamespaces(ctx context.Context, q registry.NamespaceQuery) ([]metadef.Namespace, error) {
	visible := engine.Clause{SQL: "1 = 1"}
	if !q.Admin {
		visible = engine.EqualsAny("i.owner", q.Project)
		visible.SQL = "(i.visibility = 'public' OR i.owner <> '' AND " + visible.SQL + ")"
	}
	where := engine.Conditions{visible}
	if q.Visibility != "" {
		where.Add("i.visibility = ?", q.Visibility)
	}
	if q.ResourceTypes != nil {
		names := engine.EqualsAny("t.name", q.ResourceTypes...)
		where.Add("i.id IN (SELECT a.namespace_id FROM metadef_namespace_resource_types a JOIN metadef_resource_types t ON t.id = a.resource_type_id WHERE "+names.SQL+")", names.Args...)
	}
	keys := q.SortKeys()
	if q.Marker != "" {
		after, err := s.afterNamespace(ctx, q.Marker, keys, visible)
		if err != nil {
			return nil, err
		}
		where = append(where, after)
	}
	all := where.Join()
	page, err := readNamespaces(ctx, s.pool, "SELECT "+namespaceColumns+" FROM metadef_namespaces i WHERE "+all.SQL+" ORDER BY "+engine.OrderBy("", keys)+" LIMIT ?", append(all.Args, q.Limit)...)
	if err != nil || len(page) == 0 {
		return nil, err
	}
	return page, loadAssociations(ctx, s.pool, page)
}

// afterNamespace returns the condition for the namespaces after the marker. The marker must be visible.
func (s *Store) afterNamespace(ctx context.Context, marker string, keys []registry.SortKey, visible engine.Clause) (engine.Clause, error) {
	if registry.CheckText("Marker", marker, 80) != nil {
		return engine.Clause{}, metadef.NotFound("namespace", marker)
	}
	values, err := engine.QueryRow(ctx, s.pool, "SELECT "+engine.SortColumns(keys)+" FROM metadef_namespaces i WHERE i.namespace = ? AND "+visible.SQL, append([]any{marker}, visible.Args...)...)
	if err == nil && values == nil {
		err = metadef.NotFound("namespace", marker)
	}
	if err != nil {
		return engine.Clause{}, err
	}
	return engine.AfterValues(keys, values), nil
}

func readNamespaces(ctx context.Context, q engine.Querier, query string, args ...any) ([]metadef.Namespace, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (n metadef.Namespace, err error) {
		n = metadef.Namespace{
			ID: c[0].Int(), Name: c[1].String, DisplayName: c[2].StringPtr(), Description: c[3].StringPtr(),
			Visibility: cmp.Or(c[4].String, metadef.Private), Protected: c[5].Bool(), Owner: c[6].String,
		}
		n.CreatedAt, n.UpdatedAt, err = metadefTimes(c[7], c[8])
		return n, err
	}, query, args...)
}

func metadefTimes(created, updated engine.Cell) (c, u metadef.Time, err error) {
	var lastErr error
	c.Time, err = created.Time()
	u.Time, lastErr = updated.Time()
	return c, u, cmp.Or(err, lastErr)
}

// Namespace returns a namespace with the selected parts.
func (s *Store) Namespace(ctx context.Context, name string, parts registry.MetadefParts) (n metadef.Namespace, err error) {
	// All parts of a namespace come from the same moment.
	err = s.pool.RunReadTransaction(ctx, "metadef namespace", func(tx *sql.Tx) error {
		n, err = loadNamespace(ctx, tx, name, parts, "")
		return err
	})
	return n, err
}

// loadNamespace reads a namespace. lock is the end of the SELECT that locks its row, or "".
func loadNamespace(ctx context.Context, q engine.Querier, name string, parts registry.MetadefParts, lock string) (metadef.Namespace, error) {
	if registry.CheckText("Namespace", name, 80) != nil {
		return metadef.Namespace{}, metadef.NotFound("namespace", name)
	}
	found, err := readNamespaces(ctx, q, "SELECT "+namespaceColumns+" FROM metadef_namespaces i WHERE i.namespace = ?"+lock, name)
	if err != nil {
		return metadef.Namespace{}, err
	}
	if len(found) == 0 {
		return metadef.Namespace{}, metadef.NotFound("namespace", name)
	}
	return found[0], loadParts(ctx, q, &found[0], parts)
}

// ResourceTypes returns all resource types.
func (s *Store) ResourceTypes(ctx context.Context) ([]metadef.ResourceType, error) {
	defer s.pool.Observe("metadef resource types")()
	all, err := engine.QueryRows(ctx, s.pool, func(c []engine.Cell) (t metadef.ResourceType, err error) {
		t.Name = c[0].String
		t.CreatedAt, t.UpdatedAt, err = metadefTimes(c[1], c[2])
		return t, err
	}, "SELECT name, created_at, updated_at FROM metadef_resource_types ORDER BY id")
	return all, s.pool.Wrap(ctx, "metadef resource types", err)
}

// metadefTables are in the order in which rows can be deleted.
var metadefTables = []string{"metadef_properties", "metadef_objects", "metadef_tags", "metadef_namespace_resource_types"}

// DeleteNamespace deletes a namespace with its definitions.
func (s *Store) DeleteNamespace(ctx context.Context, name string, check func(metadef.Namespace) error) error {
	return s.write(ctx, "delete metadef namespace", func(w *writer) error {
		n, err := loadNamespace(ctx, w, name, 0, w.dialect.ForUpdate())
		if err != nil {
			return err
		}
		if err := check(n); err != nil {
			return engine.CallbackError{Err: err}
		}
		for _, table := range metadefTables {
			w.Exec("DELETE FROM "+table+" WHERE namespace_id = ?", n.ID)
		}
		w.Exec("DELETE FROM metadef_namespaces WHERE id = ?", n.ID)
		s.config.AddEvents(w.Tx, &n, nil)
		return nil
	})
}

// DeleteMetadefs deletes the whole catalogue.
func (s *Store) DeleteMetadefs(ctx context.Context) error {
	return s.write(ctx, "delete metadefs", func(w *writer) error {
		w.Row("SELECT namespace FROM metadef_namespaces" + w.dialect.ForUpdate()) // prevents new definitions in the meantime
		for _, table := range append(slices.Clone(metadefTables), "metadef_namespaces", "metadef_resource_types") {
			w.Exec("DELETE FROM " + table)
		}
		return nil
	})
}
