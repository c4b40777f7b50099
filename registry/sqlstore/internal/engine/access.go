package engine

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/go-sql-driver/mysql"
)

// Access describes what a database server allows a new connection.
type Access struct {
	Full          bool     // the server refuses the connection, because it has too many
	ReadOnly      bool     // the server refuses all writes
	MissingRights []string // of INSERT, UPDATE and DELETE
	// ConnectionLimit is the value of the server's variable LimitName, which is the lowest limit for this user. 0: unknown.
	ConnectionLimit int
	LimitName       string
}

const (
	// fullServerWait lets the short connections of other nodes end.
	fullServerWait = 4 * time.Second
	serverIsFull   = 1040 // the other errors of tooManyConnections concern one user
	userLimit      = "max_user_connections"
)

// CheckAccess opens a new connection, because an open one keeps its rights after a REVOKE or a change of the password. With
// tryWrites, it runs statements that match no row, and rolls them back.
func (p *Pool) CheckAccess(ctx context.Context, tryWrites bool) (a Access, err error) {
	if p.monitor == nil { // SQLite has no server
		return a, nil
	}
	defer func() { err = p.Wrap(ctx, "check access", err) }()
	pool, err := p.Dialect.open(p.address, dialer.DialContext, false)
	if err != nil {
		return a, err
	}
	defer pool.Close()
	connect, cancel := context.WithTimeout(ctx, fullServerWait)
	defer cancel()
	conn, err := pool.Conn(connect)
	a.LimitName = "max_connections"
	if a.Full = isServerFull(err); a.Full {
		if e, _ := errors.AsType[*mysql.MySQLError](err); e.Number != serverIsFull {
			a.LimitName = userLimit
		}
		return a, nil
	}
	if err != nil {
		return a, err
	}
	defer conn.Close()
	var ofUser int
	err = conn.QueryRowContext(ctx, "SELECT @@max_connections, @@max_user_connections").Scan(&a.ConnectionLimit, &ofUser)
	if ofUser > 0 && ofUser < a.ConnectionLimit {
		a.ConnectionLimit, a.LimitName = ofUser, userLimit
	}
	if err == nil && tryWrites {
		err = a.tryWrites(ctx, conn)
	}
	return a, err
}

// accessDenied are the errors of a statement for which the user lacks the right on a table or on a column.
var accessDenied = []uint16{1142, 1143}

// LacksRight reports whether a statement has failed because the user lacks a right on a table or on a column.
func LacksRight(err error) bool { return hasNumber(err, accessDenied...) }

// tryWrites uses tables of Glance and of Glimpse, because a user can have rights on single tables.
func (a *Access) tryWrites(ctx context.Context, conn *sql.Conn) error {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it has written nothing
	for _, table := range []string{"images", "image_locations", "glimpse_nodes"} {
		for _, s := range []struct{ right, text string }{
			{"INSERT", "INSERT INTO " + table + " SELECT * FROM " + table},
			{"UPDATE", "UPDATE " + table + " SET id = id"},
			{"DELETE", "DELETE FROM " + table},
		} {
			_, err := tx.ExecContext(ctx, s.text+" WHERE 1 = 0")
			switch e, _ := errors.AsType[*mysql.MySQLError](err); {
			case e != nil && classifyMySQLError(e.Number) == readOnly:
				a.ReadOnly = true
				return nil
			case LacksRight(err):
				if !slices.Contains(a.MissingRights, s.right) {
					a.MissingRights = append(a.MissingRights, s.right)
				}
			case err != nil:
				return err
			}
		}
	}
	return nil
}
