package engine

import (
	"context"
	"errors"
	"fmt"
)

// These are errors of MySQL. statementLogRefuses is the answer to each write in a READ COMMITTED transaction.
const statementLogRefuses, noSuchTable = 1665, 1146

var errStatementLog = errors.New("the database server has binlog_format = STATEMENT, which can't log the " +
	"transactions of Glimpse: set binlog_format = ROW or MIXED on the server")

func explainStatementLog(err error) error {
	if hasNumber(err, statementLogRefuses) {
		return fmt.Errorf("%w (%w)", errStatementLog, err)
	}
	return err
}

// CheckBinaryLog returns an error if the format of the binary log prevents writes. It changes nothing, and leaves other
// faults to the caller's own statements.
func (p *Pool) CheckBinaryLog(ctx context.Context) error {
	if !p.HasServer() {
		return nil
	}
	c, _ := QueryRow(ctx, p, "SELECT @@log_bin AND @@binlog_format = 'STATEMENT'")
	if c == nil || !c[0].Bool() {
		return nil
	}
	// The log may leave this database out, so only a write gives the answer.
	err := p.tryWrite(ctx, func(w *Tx) error {
		w.Exec("UPDATE images SET id = id WHERE id = ''")
		return nil
	})
	if hasNumber(err, statementLogRefuses, noSuchTable) {
		return errStatementLog
	}
	return nil
}
