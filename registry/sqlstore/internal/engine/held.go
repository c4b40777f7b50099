package engine

import (
	"errors"
	"net"

	"glimpse/registry"
)

// refusedLogin are the errors of a server that refuses the account, its host or its database.
var refusedLogin = []uint16{1044, 1045, 1049, 1129, 1130, 1820, 1862, 3118, 3159, 3955}

// IsAbsent reports whether Open has failed because no server can answer, and not because a server has refused the login.
func IsAbsent(err error) bool {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" { // an alert of TLS
		return false
	}
	_, isOutage := errors.AsType[*registry.DatabaseOutage](err)
	//mutate:replace cmd/glimpse/node.TestSiteStartsWithoutItsDatabase && !hasNumber(err, refusedLogin...) =>
	return isOutage && !hasNumber(err, refusedLogin...)
}

// hold makes the server count as silent until Admit. It comes before start.
func (w *serverMonitor) hold() {
	w.held.Store(true)
	w.reason = errServerSilent
}

// Admit ends Config.Held. The pool works after the next probe.
func (p *Pool) Admit() { p.monitor.held.Store(false) }
