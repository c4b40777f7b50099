package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"glimpse/registry/sqlstore/internal/engine"

	"github.com/go-sql-driver/mysql"
)

// TransactionSize is the least that changed rows need in the server's replication log.
type TransactionSize struct{ Rows, Bytes int64 }

func (s TransactionSize) plus(o TransactionSize) TransactionSize {
	return TransactionSize{s.Rows + o.Rows, s.Bytes + o.Bytes}
}

// measureRow never counts too much, so that no transaction is refused which the server would accept.
func measureRow(row []engine.Cell) TransactionSize {
	s := TransactionSize{Rows: 1}
	for _, c := range row {
		switch text := c.String; {
		case text == "":
			//mutate:false TestRowsAreNeverMeasuredTooLarge
		case len(text) <= len(backupTime) && strings.IndexByte("-0123456789", text[0]) >= 0: // perhaps a number or a time
			s.Bytes++
		default:
			s.Bytes += int64(len(text)) + 1
		}
	}
	return s
}

// measureTable returns the size of all rows, and that of the largest one.
func measureTable(ctx context.Context, q engine.Querier, table string) (all, largest TransactionSize, err error) {
	for row, err := range engine.ReadRows(ctx, q, "SELECT * FROM `"+table+"`") {
		if err != nil {
			return all, largest, err
		}
		s := measureRow(row)
		if all = all.plus(s); s.Bytes >= largest.Bytes {
			largest = s
		}
	}
	return all, largest, nil
}

// Variables with which a server limits one transaction.
const (
	groupBytesLimit  = "group_replication_transaction_size_limit"
	galeraBytesLimit = "wsrep_max_ws_size"
	galeraRowsLimit  = "wsrep_max_ws_rows"
	logBytesLimit    = "max_binlog_cache_size"
)

// transactionLimit is a variable of the server with its value.
type transactionLimit struct {
	variable string
	value    int64
}

// transactionLimits are the limits that a server applies.
type transactionLimits struct {
	list []transactionLimit
	// logsDeletedRows says that a deleted row counts with all its values, and not only with its key.
	logsDeletedRows bool
	// isCompressed says that only the server can tell how many bytes count.
	isCompressed bool
}

func (a *Archiver) readTransactionLimits(ctx context.Context) (transactionLimits, error) {
	v, err := a.pool.ReadVariables(ctx, a.pool, groupBytesLimit, galeraBytesLimit, galeraRowsLimit, logBytesLimit,
		"group_replication_group_name", "wsrep_on", "wsrep_trx_fragment_size", "log_bin", "binlog_row_image",
		"binlog_transaction_compression", "log_bin_compress")
	return parseTransactionLimits(v), err
}

// parseTransactionLimits returns the limits that a server with these variables applies.
func parseTransactionLimits(v map[string]string) (l transactionLimits) {
	add := func(variable string, applies bool) {
		// 0 and numbers beyond 63 bits mean "no limit".
		if n, err := strconv.ParseInt(v[variable], 10, 64); applies && err == nil && n > 0 {
			l.list = append(l.list, transactionLimit{variable, n})
		}
	}
	isGalera := v["wsrep_on"] == "ON"
	sendsFragments := strings.Trim(v["wsrep_trx_fragment_size"], "0") != ""
	add(groupBytesLimit, v["group_replication_group_name"] != "")
	//mutate:replace TestOnlyLimitsThatApplyCount !sendsFragments => (sendsFragments || true)
	add(galeraBytesLimit, isGalera && !sendsFragments)
	add(galeraRowsLimit, isGalera)
	//mutate:replace TestOnlyLimitsThatApplyCount isGalera || =>
	add(logBytesLimit, isGalera || v["log_bin"] == "ON")
	l.logsDeletedRows = v["binlog_row_image"] == "FULL"
	l.isCompressed = v["binlog_transaction_compression"] == "ON" || v["log_bin_compress"] == "ON"
	return l
}

// findExceeded returns a limit that certainly refuses a transaction.
func (l transactionLimits) findExceeded(s TransactionSize) (_ transactionLimit, ok bool) {
	//mutate:false TestSizesAreComparedWithTheirOwnLimit
	if l.isCompressed {
		s.Bytes = 0
	}
	for _, limit := range l.list {
		if limit.variable == galeraRowsLimit && s.Rows > limit.value || limit.variable != galeraRowsLimit && s.Bytes > limit.value {
			return limit, true
		}
	}
	return transactionLimit{}, false
}

const (
	// maxPartBytes keeps parts small also where the limit is high, because a cluster applies nothing else during a part.
	maxPartBytes = 8 << 20
	// rowOverhead and partsPerLimit leave room for what measureRow omits: numbers, keys, and the statement, which MariaDB logs too.
	rowOverhead   = 200
	partsPerLimit = 8
)

// countInPart returns how many times a size fits into a transaction that the server certainly accepts.
func (l transactionLimits) countInPart(s TransactionSize) int64 {
	rows, bytes := max(s.Rows, 1), max(s.Bytes+s.Rows*rowOverhead, 1)
	n := maxPartBytes / bytes
	for _, limit := range l.list {
		if limit.variable == galeraRowsLimit {
			n = min(n, limit.value/partsPerLimit/rows)
		} else {
			n = min(n, limit.value/partsPerLimit/bytes)
		}
	}
	return n
}

func (l transactionLimit) String() string { return fmt.Sprint(l.variable, " = ", l.value) }

func (l transactionLimits) String() string {
	names := make([]string, len(l.list))
	for i, limit := range l.list {
		names[i] = limit.String()
	}
	return strings.Join(names, ", ")
}

// mayHaveCaused reports whether err is one with which servers refuse a large transaction. Most of these errors have other
// causes too.
func (l transactionLimits) mayHaveCaused(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	//mutate:replace TestErrorNamesLimitOnlyIfItMayBeTheCause && len(l.list) > 0 =>
	return ok && len(l.list) > 0 && slices.Contains([]uint16{
		1105, 1180, // Galera
		1197,       // the binary log
		3100, 3231, // Group Replication
	}, e.Number)
}
