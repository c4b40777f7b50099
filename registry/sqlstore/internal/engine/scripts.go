package engine

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// ReadStatements returns the statements of all migrations.
func ReadStatements(migrations fs.FS) (all []string, err error) {
	names, err := fs.Glob(migrations, "*.sql")
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		script, err := fs.ReadFile(migrations, name)
		if err != nil {
			return nil, err
		}
		all = append(all, SplitStatements(string(script))...)
	}
	return all, nil
}

// setupConnector runs a script in each new connection.
type setupConnector struct {
	driver.Connector
	script string
}

func (c setupConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range SplitStatements(c.script) {
		if _, err := conn.(driver.ExecerContext).ExecContext(ctx, s, nil); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// RunStatements executes statements without a transaction, until one fails.
func RunStatements(ctx context.Context, pool *sql.DB, steps []string) error {
	for _, step := range steps {
		if _, err := pool.ExecContext(ctx, step); err != nil {
			return fmt.Errorf("%.60s: %w", step, err)
		}
	}
	return nil
}

// SplitStatements splits a script of Glimpse at its semicolons.
func SplitStatements(script string) []string {
	var all []string
	for s := range strings.SplitSeq(script, ";\n") {
		if s = strings.TrimSpace(s); s != "" {
			all = append(all, s)
		}
	}
	return all
}
