package main

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	_ "github.com/go-sql-driver/mysql" // database drivers
	_ "modernc.org/sqlite"
)

// registry is the database of a node. bench writes to it directly, as Glance would do.
type registry struct{ *sql.DB }

// openRegistry opens a database. The URL has the format of registry.url.
func openRegistry(url string) (registry, error) {
	if path, ok := strings.CutPrefix(url, "sqlite:"); ok {
		db, err := sql.Open("sqlite", path)
		return registry{db}, err
	}
	rest := strings.TrimPrefix(url, "mysql://")
	account, place, _ := strings.Cut(rest, "@")
	host, name, _ := strings.Cut(place, "/")
	name, _, _ = strings.Cut(name, "?")
	db, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)/%s", account, host, name))
	return registry{db}, err
}

// openRegistry opens the SQLite database of a node.
func (l *workload) openRegistry(g *glimpse) registry {
	db, err := openRegistry("sqlite:" + g.dir + "/registry.db")
	l.check(err)
	return db
}

const imageColumns = "(id, name, size, virtual_size, status, visibility, owner, disk_format, container_format, min_disk, min_ram, protected, os_hidden, deleted, created_at, updated_at)"

// insert adds an active image.
func (r registry) insert(ctx context.Context, id, name, owner, visibility string, size int64) error {
	_, err := r.ExecContext(ctx, "INSERT INTO images "+imageColumns+" VALUES (?, ?, ?, ?, 'active', ?, ?, 'raw', 'bare', 0, 0, 0, 0, 0, ?, ?)",
		id, name, size, size, visibility, owner, timestamp, timestamp)
	return err
}

func (r registry) insertLocation(ctx context.Context, id, store, url string) error {
	_, err := r.ExecContext(ctx, "INSERT INTO image_locations (image_id, value, meta_data, status, deleted, created_at, updated_at) VALUES (?, ?, ?, 'active', 0, ?, ?)",
		id, url, fmt.Sprintf("{\"store\": %q}", store), timestamp, timestamp)
	return err
}

// dropIndexes drops Glimpse's indexes on Glance's tables.
func (r registry) dropIndexes(ctx context.Context) error {
	query := "SELECT DISTINCT CONCAT(index_name, ' ON ', table_name) FROM information_schema.statistics WHERE table_schema = DATABASE() AND index_name LIKE 'glimpse%' AND table_name NOT LIKE 'glimpse%'"
	rows, err := r.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	var drops []string
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return err
		}
		drops = append(drops, "DROP INDEX "+name)
	}
	if err := rows.Err(); err != nil {
		return err
	}
	return r.execAll(ctx, drops...)
}

func (r registry) execAll(ctx context.Context, queries ...string) error {
	for _, query := range queries {
		if _, err := r.ExecContext(ctx, query); err != nil {
			return fmt.Errorf("%.200s: %w", query, err)
		}
	}
	return nil
}

// insertImages adds n images with tags, properties and members. A tenth is public, a tenth is
// community, and an eleventh is deleted. The order of their ids is not the order of their times.
func (r registry) insertImages(ctx context.Context, n int) error {
	setup := []string{"SET sql_mode = 'PIPES_AS_CONCAT'", "SET GLOBAL innodb_buffer_pool_size = 2147483648", "SET GLOBAL innodb_log_file_size = 1073741824"}
	numbers := fmt.Sprintf(" FROM (SELECT seq AS n FROM seq_1_to_%d) numbers ", n)
	at := fmt.Sprintf("'2025-01-01 00:00:00' + INTERVAL n * 7919 %% %d SECOND", n)
	const id = "'00000000-0000-4000-8000-' || substr('000000000000' || n, -12)"
	tags := "INSERT INTO image_tags (image_id, value, deleted, created_at) SELECT " + id + ", %s, 0, " + strings.ReplaceAll(at, "%", "%%") + numbers + "WHERE %s"
	properties := strings.Replace(strings.Replace(tags, "image_tags", "image_properties", 1), "value,", "name, value,", 1)
	members := strings.Replace(strings.Replace(tags, "image_tags", "image_members", 1), "value,", "can_share, status, member,", 1)
	return r.execAll(ctx, append(setup,
		"INSERT INTO images "+imageColumns+" SELECT "+id+", CASE WHEN n % 100 = 10 THEN 'snapshot' ELSE 'image ' || n END, 1, 1,"+
			" CASE WHEN n % 20000 = 9 THEN 'queued' ELSE 'active' END,"+
			" CASE WHEN n % 10 = 0 THEN 'public' WHEN n % 10 = 1 THEN 'community' WHEN n % 2 = 0 THEN 'shared' ELSE 'private' END,"+
			" CASE WHEN n % 7 = 0 THEN 'many' ELSE 'project-' || (n % 997) END, 'raw', 'bare', 0, 0, 0,"+
			" CASE WHEN n % 5000 = 10 THEN 1 ELSE 0 END, CASE WHEN n % 11 = 5 THEN 1 ELSE 0 END, "+at+", "+at+numbers,
		fmt.Sprintf(tags, "'common'", "n % 3 = 0"),
		fmt.Sprintf(tags, "'medium'", "n % 500 = 0"),
		fmt.Sprintf(tags, "'rare'", "n % 50000 = 20"),
		fmt.Sprintf(properties, "'os_distro', 'ubuntu'", "n % 2 = 0"),
		fmt.Sprintf(properties, "'image_type', 'backup'", "n % 4 = 0"),
		fmt.Sprintf(properties, "'instance_uuid', 'instance-' || (n - n % 40)", "n % 4 = 0"),
		fmt.Sprintf(members, "0, 'accepted', 'many'", "n % 100 = 2 AND n <= 100000"),
		fmt.Sprintf(members, "0, 'accepted', 'project-5'", "n % 50000 = 2"),
	)...)
}

// timestamp is the time of images that insert adds.
const timestamp = "2026-01-01 00:00:00"
