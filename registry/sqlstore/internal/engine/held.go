package engine

import (
	"errors"

	"glimpse/registry"
)

// IsAbsent reports whether Open has failed because no server can answer, and not because a server has refused the login.
func IsAbsent(err error) bool {
	_, isOutage := errors.AsType[*registry.DatabaseOutage](err)
	//mutate:replace cmd/glimpse/node.TestSiteStartsWithoutItsDatabase && !isRefusal(err) =>
	return isOutage && !isRefusal(err)
}

// hold makes the server count as silent until Admit. It comes before start.
func (w *serverMonitor) hold() {
	w.held.Store(true)
	w.reason = errServerSilent
}

// Admit ends Config.Held. The pool works after the next probe.
func (p *Pool) Admit() { p.monitor.held.Store(false) }
