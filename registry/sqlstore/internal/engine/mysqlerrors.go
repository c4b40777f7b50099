package engine

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
)

func (mysqlDialect) classifyError(err error) errorClass {
	var e *mysql.MySQLError
	var n net.Error
	switch {
	case errors.As(err, new(connectError)):
		return unavailable
	case errors.As(err, &e) && isAbortedCommit(e):
		return retryable
	case errors.As(err, &e):
		return classifyMySQLError(e.Number)
	case errors.Is(err, driver.ErrBadConn), errors.Is(err, mysql.ErrInvalidConn), errors.Is(err, sql.ErrConnDone), errors.Is(err, errServerSilent), errors.As(err, &n):
		return unavailable
	}
	return otherError
}

// isAbortedCommit reports whether a change from another primary has rolled the transaction back. The storage engine's number for
// a deadlock is only in the text.
func isAbortedCommit(e *mysql.MySQLError) bool {
	return e.Number == 1180 && strings.Contains(e.Message, " 149 ")
}

// outsideGroup are the errors of a server that can't work with its Galera cluster (1047) or with its replication group.
var outsideGroup = []uint16{1047, 3783, 3796, 3797, 3798, 3799}

// refusedLater are the refusals of the account that a statement can get in an open session.
var refusedLater = []uint16{1044, 1045, 1049, 1820}

// classifyMySQLError classifies the error numbers of MySQL, MariaDB, Percona's servers and the proxies in front of them. An error
// that can end without a change of the request must not be otherError: clients such as Nova repeat a 503, but not a 500.
// Percona XtraDB Cluster reports its conflicts and outages with the numbers of Galera.
func classifyMySQLError(number uint16) errorClass {
	switch number {
	case 1213, 1205, 1020, 3101, // deadlock (Galera: certification), lock wait, record changed, certification of Group Replication
		1412, 1615, 1689: // a change of a table has interfered
		return retryable
	case 1062, 1586:
		return duplicateKey
	case 1366, 1406, 1264, 1265: // not in the character set, too long, out of range, truncated
		return invalidValue
	case 1021, 1114, 3675: // of the server, of a table or of the temporary tables
		return diskFull
	case 1290, 1792, 1836, 1874, 1881, 1036, 3989: // the server, its transactions, InnoDB, a table or the database
		return readOnly
	case 1040, 1203, 1226, 1637, // too many connections or transactions
		1037, 1041, 1135, 1206, 3015, // too little memory, too many threads or locks
		1053, 1077, 1079, 1080, 1152, 1184, 1927, 3032, 3168, 3169, 4031, // the server or the session ends
		1042, 1043, 1081, 1154, 1155, 1156, 1157, 1158, 1159, 1160, 1161, // the network fails
		1180, 1181, 1598, 3100, // the replication or the binary log prevents the end of a transaction
		3781, 3782, 4094, // a replication group changes its primary
		1317, 1907, 1969, 3024, // killed, or too slow for ProxySQL, MariaDB or MySQL
		9001, 9002, 9004, // ProxySQL has no server for the statement
		9005, 9006: // ProxySQL has tied the session to other servers, and a new session is free
		return unavailable
	}
	// These are numbers of clients, so they come from a proxy: it has lost its connection to the server.
	//mutate:false TestOutageBehindProxy
	if number >= 2000 && number < 3000 {
		return unavailable
	}
	if slices.Contains(outsideGroup, number) || slices.Contains(refusedLater, number) {
		return unavailable
	}
	return otherError
}

// hasNumber reports whether a server has answered with one of these errors.
func hasNumber(err error, numbers ...uint16) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, e.Number)
}

func isLockTimeout(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == 1205
}
