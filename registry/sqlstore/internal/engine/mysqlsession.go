package engine

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/go-sql-driver/mysql"
)

// driverConn is all that database/sql uses of a connection of the MySQL driver.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

// sessionConnector opens sessions with causal reads: in a Galera cluster or a replication group, they wait for earlier commits on
// other servers. Otherwise a node could read the old record after a write was announced.
type sessionConnector struct {
	driver.Connector
	monitor *serverMonitor // sessions report to it whether the server accepts writes and is in a group; may be nil
}

func (c sessionConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) { // the server has stopped during the handshake of TLS
		return nil, fmt.Errorf("%w: %w", mysql.ErrInvalidConn, err)
	}
	if err != nil {
		return nil, err
	}
	s := session{conn.(driverConn), c.monitor}
	if err := s.adjust(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// session is a connection that ends when its server can't work or can't write. Behind a load balancer, the next connection then
// reaches the new primary. The driver's RejectReadOnly does the same, but loses the cause.
type session struct {
	driverConn
	monitor *serverMonitor
}

func (s session) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	start := time.Now()
	result, err := s.driverConn.ExecContext(ctx, query, args)
	if err != nil {
		return nil, s.endAfter(err)
	}
	if n, _ := result.RowsAffected(); n > 0 && s.monitor != nil { // the driver has no error here
		s.monitor.writes.noteAccepted()
		s.monitor.roundTrip.note(time.Since(start)) // a proxy may answer other statements itself
	}
	return result, nil
}

func (s session) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	start := time.Now()
	rows, err := s.driverConn.QueryContext(ctx, query, args)
	if err == nil && s.monitor != nil {
		s.monitor.roundTrip.note(time.Since(start))
	}
	return rows, s.endAfter(err)
}

func (s session) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	tx, err := s.driverConn.BeginTx(ctx, options)
	return tx, s.endAfter(err)
}

// Close succeeds on a broken connection too, so that a node or a command does not fail after its work is done.
func (s session) Close() error {
	_ = s.driverConn.Close() // only the message QUIT can fail
	return nil
}

// endAfter closes the connection if another server may do better, and returns the error for the caller.
func (s session) endAfter(err error) error {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return err
	}
	switch classifyMySQLError(e.Number) {
	case readOnly:
		if s.monitor != nil {
			s.monitor.writes.noteRefused(err)
		}
		err = refusedWrite{err}
	case unavailable:
	default:
		return explainStatementLog(err)
	}
	//mutate:delete TestReadOnlyServer
	_ = s.Close()
	return err
}

// refusedWrite had no effect. So database/sql may repeat a statement outside of a transaction on another connection.
type refusedWrite struct{ error }

func (e refusedWrite) Unwrap() []error { return []error{e.error, driver.ErrBadConn} }

// noSuchVariable is error 1193 of MySQL.
const noSuchVariable = 1193

// causalLevels adds the wait before each transaction to a value of group_replication_consistency. AFTER stays, because other
// programs may rely on it.
var causalLevels = map[string]string{"EVENTUAL": "BEFORE", "BEFORE_ON_PRIMARY_FAILOVER": "BEFORE", "AFTER": "BEFORE_AND_AFTER"}

// adjust enables causal reads and autocommit.
func (s session) adjust(ctx context.Context) error {
	// The success of this statement does not prove a Galera: ProxySQL accepts the variable for every server.
	if _, err := s.ExecContext(ctx, "SET SESSION wsrep_sync_wait = 1", nil); err != nil && !hasNumber(err, noSuchVariable) {
		return err
	}
	values, err := s.readVariables(ctx)
	// Otherwise a statement outside of a transaction would begin one, which nobody commits.
	//mutate:false TestServerWithoutAutocommitKeepsWrites
	if values["autocommit"] == "OFF" {
		_, err = s.ExecContext(ctx, "SET autocommit = 1", nil)
	}
	level := ""
	if values[groupName] != "" {
		level = values[groupConsistency]
	}
	if err == nil && s.monitor != nil {
		s.monitor.inGroup.Store(level != "")
	}
	//mutate:true registry/sqlstore.TestSeveralPrimaries/reads_are_fresh
	if err != nil || causalLevels[level] == "" {
		return err
	}
	_, err = s.ExecContext(ctx, "SET SESSION group_replication_consistency = '"+causalLevels[level]+"'", nil)
	return err
}

const groupName, groupConsistency = "group_replication_group_name", "group_replication_consistency"

// readVariables returns those variables of the session that adjust needs, as far as the server has them.
func (s session) readVariables(ctx context.Context) (_ map[string]string, err error) {
	const names = "'autocommit', '" + groupName + "', '" + groupConsistency + "'"
	rows, err := s.QueryContext(ctx, "SHOW VARIABLES WHERE Variable_name IN ("+names+")", nil)
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && classifyMySQLError(e.Number) == otherError {
		// A proxy, or a server with a damaged performance_schema, can run all other statements. But the error can also
		// be the refusal of a proxy's own login.
		_, err = s.driverConn.ExecContext(ctx, probeQuery, nil)
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	values, row := map[string]string{}, make([]driver.Value, len(rows.Columns()))
	for err = rows.Next(row); err == nil && len(row) == 2; err = rows.Next(row) {
		key, _ := row[0].([]byte)
		value, _ := row[1].([]byte)
		values[string(key)] = string(value)
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return values, nil
}
