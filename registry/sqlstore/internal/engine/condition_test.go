package engine

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"
)

func TestFullDiskIsRememberedForSomeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := &Pool{Dialect: mysqlDialect{}}
		_ = db.Wrap(t.Context(), "create", &mysql.MySQLError{Number: 1114})
		atOnce := db.IsFull()
		if time.Sleep(fullTime); !atOnce || db.IsFull() {
			t.Errorf("full at once: %v, later: %v", atOnce, db.IsFull())
		}
	})
}

func TestOnlySlowProbesInARowMakeServerSlow(t *testing.T) {
	db := &Pool{monitor: newServerMonitor(slog.New(slog.DiscardHandler))}
	for i, seconds := range []time.Duration{2, 2, 0, 2, 2, 2, 0} {
		if db.monitor.noteDuration(seconds * time.Second); db.IsSlow() != (i == 5) {
			t.Errorf("after probe %d: slow is %v", i, db.IsSlow())
		}
	}
}

func TestAnswersReplaceSomeProbes(t *testing.T) {
	var p probeTurns
	for i, turn := range []struct{ answered, inDoubt, want bool }{
		{false, false, true},
		{true, true, true},
		{true, false, false},
		{true, false, false},
		{true, false, true},
		{true, false, false},
		{false, false, true},
	} {
		received := p.received
		if turn.answered {
			received++
		}
		if got := p.isDue(received, turn.inDoubt); got != turn.want {
			t.Errorf("turn %d: probe %t", i, got)
		}
	}
}
