package diagnosis

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/cluster"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

const maxCauseText = 150

// FailingPeers is the problem of a node whose services can't ask other nodes.
var FailingPeers = Problem{
	Kind: PeersFail, Cause: "requests to other nodes fail", Remedy: "check the network to their listen.peer; the log names the nodes",
}

// Consequence says whether the failure of a service only follows from a cause that the node reports itself.
type Consequence int

// The results of State.Classify.
const (
	Independent  Consequence = iota // the failure has its own cause
	CauseLasts                      // the sentence about the cause covers the failure
	CauseIsOver                     // the next run will succeed
	CauseUnknown                    // the failure looks like a consequence, but the node sees no such cause now
)

// Classify explains the last failure of a service.
func (s State) Classify(service periodic.Status) Consequence {
	err := service.Err
	if errors.Is(err, registry.ErrPaused) {
		if s.DeletionPause != nil {
			return CauseLasts
		}
		if errors.Is(err, registry.ErrCopiedDatabase) || errors.Is(err, registry.ErrOtherDatabase) {
			return CauseIsOver
		}
		return CauseUnknown
	}
	if errors.Is(err, cluster.ErrUnreachable) { // the services that ask other nodes repeat that within seconds
		return CauseLasts
	}
	_, isOutage := errors.AsType[*registry.DatabaseOutage](err)
	if isOutage || image.KindOf(err) == image.Unavailable {
		switch {
		case s.DatabaseDown, s.ReadOnly && registry.IsReadOnly(err):
			return CauseLasts
		case service.LastRun.Add(-service.Took).Before(s.DatabaseSince):
			return CauseIsOver
		case isOutage:
			return CauseUnknown
		}
	}
	switch {
	case !errors.Is(err, backends.ErrUnavailable):
		return Independent
	case slices.ContainsFunc(s.Stores, func(v origin.Verdict) bool { return v.Unusable > 0 }):
		return CauseLasts
	}
	return CauseUnknown
}

// HasOwnCause reports whether the last run of a service has failed for a reason that no other problem names.
func (s State) HasOwnCause(service periodic.Status) bool {
	if service.Err == nil {
		return false
	}
	c := s.Classify(service)
	return c == Independent || c == CauseUnknown
}

// serviceProblems returns one problem for all services with the same cause.
func (s State) serviceProblems() (all []Problem) {
	names := map[string][]string{}
	for _, service := range s.Services {
		switch {
		case errors.Is(service.Err, cluster.ErrUnreachable):
			if service.FailedBefore { // one run can meet a bad second
				all = []Problem{FailingPeers}
			}
		case s.HasOwnCause(service):
			cause := rootCause(service.Err)
			names[cause] = append(names[cause], service.Name)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(names)) {
		subject, name := "the service "+names[cause][0]+" fails", names[cause][0]
		if len(names[cause]) > 1 {
			subject, name = "the services "+strings.Join(names[cause], ", ")+" fail", "NAME"
		}
		all = append(all, Problem{
			Kind: ServiceFails, Cause: fmt.Sprintf("%s (%s)", subject, cause),
			Remedy: "repair what glimpse service list shows, then run glimpse service run " + name,
		})
	}
	return all
}

// rootCause returns the text of the innermost error. Of several errors, it follows the first one.
func rootCause(err error) string {
	var inner error
	switch e := err.(type) { //nolint:errorlint // it walks the chain itself
	case interface{ Unwrap() error }:
		inner = e.Unwrap()
	case interface{ Unwrap() []error }:
		if all := e.Unwrap(); len(all) > 0 {
			inner = all[0]
		}
	}
	if inner != nil {
		return rootCause(inner)
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	return strings.TrimSuffix(usertext.Cut(text, maxCauseText), ".")
}
