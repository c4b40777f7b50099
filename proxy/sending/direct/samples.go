package direct

import (
	"math/bits"
)

// Data names the data of an image in the cache. The zero value is unknown data.
type Data struct {
	Key  string `json:"key"`
	Size int64  `json:"size"`
}

const (
	// sampleCount places stand for all data that is not zeros. They are a selection of scanCount places.
	sampleCount, scanCount = 32, 1024
)

// planSamples returns the places about which the targets are asked. It leaves out zeros, which no node sends to another one.
func (s *Service) planSamples(d Download) (places []int64) {
	var used []int64
	for i := int64(0); i < scanCount && d.Data.Size > 0; i++ {
		if off := d.Data.Size / (2 * scanCount) * (2*i + 1); !s.cfg.IsZero(d.Data, off) {
			used = append(used, off)
		}
	}
	for i := 0; i < sampleCount && len(used) > 0; i++ {
		places = append(places, used[len(used)*(2*i+1)/(2*sampleCount)])
	}
	return places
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

// hasMost reports whether the node needs other nodes for at most a quarter of the data.
func (s samples) hasMost() bool { return bits.OnesCount32(s.Owned|s.Cached) >= sampleCount*3/4 }
