package engine

import (
	"database/sql"
	"testing"

	"glimpse/bench/testenv"
)

// Tests that need a whole registry are in the package engine_test, because sqlstore imports this package.

var (
	HasNumber   = hasNumber
	MakePrivate = makePrivate
)

func TestMain(m *testing.M) { testenv.Main(m) }

func OpenSQLite(path string) (*sql.DB, error) { return sqlite{}.open(address{path: path}, nil, false) }

func (p *Pool) CloseIdle() { p.closeIdle() }

func (p *Pool) StopProbes() {
	p.monitor.stop()
	<-p.monitor.done
}

func (p *Pool) BreakConnections() { p.monitor.setState(errServerSilent) }
