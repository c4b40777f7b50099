package status

import (
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry"
)

// Nodes of 0.4.0 and earlier describe their problems only as sentences. Only this file matches texts, and these texts never change.

// formerKinds recognize the problems that a report must merge with those of later versions, or leave out.
var formerKinds = map[diagnosis.Kind]*regexp.Regexp{
	diagnosis.RegistryUnavailable: regexp.MustCompile(`^the (database|Image service in registry.url) has not answered since `),
	diagnosis.KeystoneUnavailable: regexp.MustCompile(`^Keystone has not validated tokens since `),
	diagnosis.PeersFail:           regexp.MustCompile(`^requests to other nodes fail: `),
	diagnosis.DeletionPaused:      regexp.MustCompile(`^` + regexp.QuoteMeta(registry.ErrPaused.Error()+": ")),
	diagnosis.Trial:               regexp.MustCompile(`^` + regexp.QuoteMeta(registry.ErrTrial.Error())),
}

// outageError matches the errors of services that only follow from an outage of the database.
var outageError = regexp.MustCompile(`The image registry (is not available|did not answer in time)`)

// formerAdvice matches registry.ErrCopiedDatabase of 0.4.0, also if a report has shortened the text.
var formerAdvice = regexp.MustCompile(`No stored data is deleted: the database belongs to other nodes, .*?(glimpse db claim|…)`)

// CorrectAdvice replaces the advice of 0.4.0 to claim a database that may be a copy. The copy would delete the original's data.
func CorrectAdvice(text string) string {
	//mutate:replace TestFormerAdviceToClaimCopyIsReplaced registry.ErrCopiedDatabase.Error() => "glimpse db claim"
	return formerAdvice.ReplaceAllLiteralString(text, registry.ErrCopiedDatabase.Error())
}

// correctAdvice changes the lists of the report in place.
func (r NodeReport) correctAdvice() {
	for i, text := range r.Reasons {
		r.Reasons[i] = CorrectAdvice(text)
	}
	for i, s := range r.Services {
		r.Services[i].Error = CorrectAdvice(s.Error)
	}
	for i, w := range r.Warnings {
		r.Warnings[i].Details = CorrectAdvice(w.Details)
	}
}

// problems returns the problems of a node of any version.
func (r NodeReport) problems() (all []diagnosis.Problem) {
	if len(r.Problems) > 0 {
		return r.Problems
	}
	for _, text := range r.Reasons {
		p := fromSentence(diagnosis.Untyped, text)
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
			all = append(all, fromSentence(diagnosis.ServiceFails, "the service "+s.Name+" has failed: "+s.Error))
		}
	}
	return all
}

func fromSentence(kind diagnosis.Kind, sentence string) diagnosis.Problem {
	cause, remedy, _ := strings.Cut(sentence, ": ")
	return diagnosis.Problem{Kind: kind, Cause: cause, Remedy: remedy}
}
