package status

import (
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/registry"
)

// Nodes of 0.4.0 and earlier describe their problems only as sentences. Only this file matches texts, and these texts never change.

// formerKinds recognize the problems that a report must merge with those of later versions, or leave out.
var formerKinds = map[diagnosis.Kind]*regexp.Regexp{
	diagnosis.RegistryUnavailable: regexp.MustCompile(`^the (database|Image service in registry.url) has not answered since `),
	diagnosis.KeystoneUnavailable: regexp.MustCompile(`^Keystone has not validated tokens since `),
	diagnosis.PeersFail:           regexp.MustCompile(`^requests to other nodes fail: `),
	diagnosis.Trial:               regexp.MustCompile(`^` + regexp.QuoteMeta(registry.ErrTrial.Error())),
}

// outageError matches the errors of services that only follow from an outage of the database.
var outageError = regexp.MustCompile(`The image registry (is not available|did not answer in time)`)

// problems returns the problems of a node of any version.
func (r NodeReport) problems() (all []diagnosis.Problem) {
	if len(r.Problems) > 0 {
		return r.Problems
	}
	for _, text := range r.Reasons {
		p := diagnosis.FromSentence(diagnosis.Untyped, text)
		for kind, pattern := range formerKinds {
			if pattern.MatchString(text) {
				p.Kind = kind
			}
		}
		all = append(all, p)
	}
	for _, s := range r.Services { // of 0.3.0
		isNamed := slices.ContainsFunc(r.Reasons, func(reason string) bool { return strings.HasSuffix(s.Error, reason) })
		if !r.ReasonsCoverServices && s.Error != "" && !outageError.MatchString(s.Error) && !isNamed {
			all = append(all, diagnosis.FromSentence(diagnosis.ServiceFails, "the service "+s.Name+" has failed: "+s.Error))
		}
	}
	return all
}
