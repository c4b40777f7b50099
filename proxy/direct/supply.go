package direct

import (
	"math"
	"math/bits"
	"slices"
	"time"
)

// Data names the data of an image in the cache. The zero value is unknown data.
type Data struct {
	Key  string `json:"key"`
	Size int64  `json:"size"`
}

const (
	// sampleCount places stand for all data that is not zeros. They are a selection of scanCount places.
	sampleCount, scanCount = 32, 1024
	// diskRatio is the factor by which the used part of a raw disk usually shrinks.
	diskRatio = 3
)

// planSamples returns the places about which the targets are asked. It leaves out zeros, which no node sends to another one.
// copyLoad is the size of one copy between nodes, relative to the bytes that the client gets.
func (s *Service) planSamples(d Download) (places []int64, copyLoad float64) {
	var used []int64
	for i := int64(0); i < scanCount && d.Data.Size > 0; i++ {
		if off := d.Data.Size / (2 * scanCount) * (2*i + 1); !s.cfg.IsZero(d.Data, off) {
			used = append(used, off)
		}
	}
	for i := 0; i < sampleCount && len(used) > 0; i++ {
		places = append(places, used[len(used)*(2*i+1)/(2*sampleCount)])
	}
	//mutate:false TestCopiesOfRawDiskCountByTheirBytes
	if d.Compressed && len(used) < scanCount { // zeros show that the image is not compressed already
		return places, diskRatio
	}
	return places, float64(len(used)) / scanCount
}

// samples has one bit for each place.
type samples struct {
	Owned  uint32 `json:"owned,omitempty"` // the node supplies the other nodes of its zone with this place
	Cached uint32 `json:"cached,omitempty"`
}

func (s *Service) sample(d Data, places []int64) (all samples) {
	for i, off := range places {
		owned, cached := s.cfg.Locate(d, off)
		if owned {
			all.Owned |= 1 << i
		}
		if cached {
			all.Cached |= 1 << i
		}
	}
	return all
}

// supplyLoad returns the copies that a node must still send to the other targets, counted in downloads. They use the same link as its
// clients, and the clients of the other targets wait for them. The owner of a small image would otherwise end a storm last.
func supplyLoad(owner *candidate, targets []*candidate, copyLoad float64) int {
	missing := 0
	for _, other := range targets {
		if other != owner && other.Zone == owner.Zone {
			missing += bits.OnesCount32(owner.answer.Samples.Owned &^ other.answer.Samples.Cached)
		}
	}
	return int(math.Round(copyLoad * float64(missing) / sampleCount))
}

const (
	// supplyTime limits the wait for copies.
	supplyTime = 5 * time.Second
	// The time between two questions doubles during this wait, because each waiting request asks all targets.
	firstSupplyInterval, maxSupplyInterval = 100 * time.Millisecond, 800 * time.Millisecond
	// maxArrivals limits the data that a target remembers for supplyTime.
	maxArrivals = 1024
)

// supplyInterval returns the time until the next questions of a request that has waited for age.
func supplyInterval(age time.Duration) time.Duration {
	//mutate:replace TestWaitForCopiesEndsSoonAndNeedsFewQuestions max(age, => max(0,
	return min(max(age, firstSupplyInterval), maxSupplyInterval, supplyTime-age)
}

// isSupplying reports whether a node owns all of the data, and other targets are just reading it from there. A client of this
// node would take a share of the link from these copies, for which several clients each are waiting. The copies of so little data
// end soon, and then all targets are equal.
func isSupplying(owner *candidate, targets []*candidate) bool {
	return owner.answer.Samples.Owned == math.MaxUint32 && slices.ContainsFunc(targets, func(other *candidate) bool {
		return other != owner && other.Zone == owner.Zone && other.answer.Reads && other.answer.Samples.Cached != math.MaxUint32
	})
}
