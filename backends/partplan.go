package backends

import "fmt"

const (
	// MaxParts limits the parts of an object. S3 accepts 10,000. Swift lists 10,000 segments at once, and knows the
	// size of an object only if that listing is not full.
	MaxParts = 9_999
	// maxPartSize is the limit of S3 and Swift for one request.
	maxPartSize = 5 << 30
	// smallParts is the number of parts that keep the configured size if the size of the object is unknown. With the
	// default keys, the other parts then reach 1 TiB with 128 MiB each.
	smallParts = 2_000
	// defaultLargestObject applies to an unknown size without a call of Fit.
	defaultLargestObject = 1 << 40
)

// ErrTooManyParts means that an object does not fit into MaxParts.
var ErrTooManyParts = fmt.Errorf("%w: an object has at most %d parts", ErrOverLimit, MaxParts)

// PartPlan has the sizes of the parts of one object. All sizes are multiples of the configured size.
type PartPlan struct {
	first, later int64
	grows        bool
}

// PlanParts returns the smallest equal parts for a known size. For the size -1, the later parts are larger if mayGrow
// is true. So only large images need much memory.
func PlanParts(configured, size int64, mayGrow bool) (PartPlan, error) {
	part := PartSizeFor(size, MaxParts, configured)
	if part > maxPartSize {
		return PartPlan{}, ErrTooManyParts
	}
	p := PartPlan{first: part, later: part, grows: size < 0 && mayGrow}
	p.Fit(defaultLargestObject, maxPartSize)
	return p, nil
}

// PartSizeFor returns the smallest multiple of unit with which count parts hold size bytes.
func PartSizeFor(size, count, unit int64) int64 { return (max(size-1, 0)/count/unit + 1) * unit }

// Fit implements PartWriter.FitParts.
func (p *PartPlan) Fit(largestObject, largestPart int64) {
	if p.grows {
		needed := PartSizeFor(largestObject-smallParts*p.first, MaxParts-smallParts, p.first)
		p.later = max(min(needed, largestPart, maxPartSize)/p.first, 1) * p.first
	}
}

// Size returns the size of a part. The first part has the index 0.
func (p *PartPlan) Size(index int) int64 {
	if index < smallParts {
		return p.first
	}
	return p.later
}
