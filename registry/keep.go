package registry

import (
	"context"
	"time"

	"glimpse/registry/image"
)

// KeepRules are the rules of stores.ID.keep as transactions see them. The methods do no I/O.
type KeepRules interface {
	// HasRules reports whether any store has a rule.
	HasRules() bool
	// WantedStores returns the stores whose rules match an image.
	WantedStores(m image.Image) []string
	// StoreOf returns the id of a location's store, or "".
	StoreOf(l image.Location) string
}

// RuleRecord has the rules that one node has for one store in its configuration.
type RuleRecord struct {
	Node, Store string
	NodeZone    string
	Rules       string        // JSON
	Age         time.Duration // since the node has written the record
}

// RuleCopyState says where a copy stands that a rule wants.
type RuleCopyState string

// The states of such a copy.
const (
	RuleCopyPresent RuleCopyState = "present"
	RuleCopyMissing RuleCopyState = "missing"
	RuleCopyRemoved RuleCopyState = "removed" // somebody has removed the copy, so no rule brings it back
)

// RuleCopy is a copy that a rule wants.
type RuleCopy struct {
	Store  string
	State  RuleCopyState
	Reason string // why the last attempt has failed; "": none has
}

// RulePlan has the copies that the rules want of one image.
type RulePlan struct {
	Copies []RuleCopy
	// Outdated is true if ApplyKeepRules has something to write.
	Outdated bool
}

// RuleJobCount counts similar copy jobs of rules.
type RuleJobCount struct {
	Store   string
	Running bool
	Reason  string // why the last attempt has failed; "": none has
	Images  int
	Bytes   int64
	Example string // id of one of the images
}

// ImageChanges selects the images that have changed at or after a time, or that have a location with a greater id.
type ImageChanges struct {
	Since         time.Time
	AfterLocation int64
}

// Keeping is the part of the registry for the rules that say which images each store must keep. Each change of a record also
// applies the rules, in its transaction.
type Keeping interface {
	// RuleRecords returns the rules of all nodes, ordered by store and node.
	RuleRecords(ctx context.Context) ([]RuleRecord, error)
	// RecordRules removes the records in outdated, and then writes those in own. It ignores their ages.
	RecordRules(ctx context.Context, own, outdated []RuleRecord) error

	// PlanCopies returns a plan for each image. It changes nothing.
	PlanCopies(ctx context.Context, rules KeepRules, images []image.Image) ([]RulePlan, error)
	// ApplyKeepRules adds the missing jobs of an image, removes those that nobody wants, and notes the copies that have existed.
	ApplyKeepRules(ctx context.Context, rules KeepRules, imageID string) error
	// CountRuleJobs counts the jobs that only rules want.
	CountRuleJobs(ctx context.Context) ([]RuleJobCount, error)

	// ChangesFromNow returns the selection of all later changes, by the clock of the database.
	ChangesFromNow(ctx context.Context) (ImageChanges, error)
	// ForEachChangedImage calls fn for the selected images that are not deleted. The zero value selects all images.
	ForEachChangedImage(ctx context.Context, c ImageChanges, fn func(image.Image) error) error
	// KeepState returns the text of SaveKeepState, or "".
	KeepState(ctx context.Context) (string, error)
	SaveKeepState(ctx context.Context, text string) error

	// BookTransfer adds a time to the schedule that the nodes of a site share. It returns the wait until the end of that time.
	// An idle site has a credit of at most burst.
	BookTransfer(ctx context.Context, site string, length, burst time.Duration) (wait time.Duration, err error)
}
