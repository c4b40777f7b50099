package evict

import (
	"math/bits"
	"time"

	"glimpse/cachestore/chunk"
)

// The kinds of data. Weighted has a queue for each one.
const (
	ownedNew   uint8 = iota // uploaded, or read once
	ownedRead2              // read at least this often
	ownedRead3
	ownedRead5
	ownedRead9
	standbyNew // a zone copy
	standbyRead2
	standbyRead5
	secondCopy
	copyNew // a further copy
	copyRead2
	copyRead5
	unreadArchive
	heldKeys // never evicted
)

const (
	day = 24 * time.Hour
	// fading is added to each weight after the first idle day, because former reads then say less.
	fading = 0.5
	// After staleAfter, data gets staleAge more days, however popular it was. Further copies in use then replace it.
	staleAfter = 7*day - time.Hour
	staleAge   = 64
)

// kinds has the terms of age. The tests in bench/sim show the effect of a change.
//
// A second copy starts just above the age that ownedRead3 has before staleAfter. So a second copy replaces no owner's
// copy in regular use. Further copies start above a second copy, because they protect against no failure.
var kinds = [heldKeys]struct {
	weight float64 // of the idle time
	start  float64 // age in days at the moment of a use
	// A kind with more than its share of the cache is older: by up to crowded days, which it reaches at the share full.
	// So new data takes the more from popular data, the longer that has been idle. The length of a scan does not matter.
	share, full, crowded float64
}{
	ownedNew:      {weight: 4, share: 0.1, full: 1, crowded: 4.5},
	ownedRead2:    {weight: 0.5, share: 0.4, full: 1, crowded: 3},
	ownedRead3:    {weight: 1. / 22},
	ownedRead5:    {weight: 1. / 32},
	ownedRead9:    {weight: 1. / 45},
	standbyNew:    {weight: 8, start: 3.75},
	standbyRead2:  {weight: 32, share: 0.1, full: 0.4, crowded: 3.5},
	standbyRead5:  {weight: 2, share: 0.1, full: 0.5, crowded: 2},
	secondCopy:    {weight: 16, start: 3.4},
	copyNew:       {weight: 128, start: 5},
	copyRead2:     {weight: 56, start: 4},
	copyRead5:     {weight: 8, start: 3.5},
	unreadArchive: {weight: 1, start: 1e6},
}

// age says how dispensable data is, in days. share is the part of the cache that its kind has.
func age(kind uint8, idle time.Duration, share float64) float64 {
	k, idleDays := kinds[kind], float64(idle)/float64(day)
	days := k.start + k.weight*idleDays + fading*max(0, idleDays-1)
	if k.crowded > 0 && share > k.share {
		days += k.crowded * min(1, (share-k.share)/(k.full-k.share))
	}
	//mutate:false bench/sim.TestEachNodeKeepsPopularImagesThatFit
	if idle >= staleAfter {
		days += staleAge
	}
	return days
}

func (h History) kind() uint8 {
	var rank uint8 // 1 to 4 from 2, 3, 5 and 9 reads on
	if h.isRepeated() {
		rank = min(4, 1+uint8(bits.Len(uint((h.wholeReads()-1)/2))))
	}
	switch {
	case h.Mark == archived:
		return unreadArchive
	//mutate:replace TestWantedSecondCopiesDoNotReplaceEachOther h.isSecondCopy() => false
	case h.isSecondCopy():
		return secondCopy
	case h.Role == chunk.FurtherCopy:
		return copyNew + (rank+1)/2
	case h.Role == chunk.Standby:
		return standbyNew + (rank+1)/2
	}
	return ownedNew + rank
}

// Purpose returns the purpose with which another node should take data over.
func (h History) Purpose(idle time.Duration) chunk.Purpose {
	switch {
	case h.Mark == archived || idle >= staleAfter:
		return chunk.ForArchive
	case h.isRepeated():
		return chunk.ForPopular
	}
	return chunk.ForLater
}
