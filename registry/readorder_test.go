package registry

import (
	"slices"
	"testing"
)

func blocksFrom(first uint32, n int) (blocks []uint32) {
	for i := range uint32(n) {
		blocks = append(blocks, first+i)
	}
	return blocks
}

func TestOnlyConfirmedReportReplacesReadOrder(t *testing.T) {
	// Nova reads the first blocks of a disk, also before a guest moves to its host.
	moved := func(first uint32, n int) []uint32 { return slices.Concat(blocksFrom(0, 8), blocksFrom(first, n)) }
	boot, longest := blocksFrom(0, 2000), blocksFrom(100_000, MaxReadOrder)
	otherBoot := slices.Concat(boot[:1000], blocksFrom(5000, 1000))
	type reports [][]uint32
	for name, c := range map[string]struct {
		reports reports
		want    []uint32
	}{
		"a similar boot":             {reports{boot, boot[:1900]}, boot},
		"a moved guest":              {reports{boot, moved(9000, 150)}, boot},
		"a busy moved guest":         {reports{boot, moved(9000, 6000)}, boot},
		"a guest reads some again":   {reports{boot, moved(700, 150)}, boot},
		"several moved guests":       {reports{boot, moved(9000, 150), moved(8000, 150), moved(7000, 3000)}, boot},
		"a boot between equal moves": {reports{boot, moved(9000, 150), boot, moved(9000, 150)}, boot},
		"a boot that ends early":     {reports{boot, boot[:200]}, boot},
		"an empty report":            {reports{boot, nil}, boot},
		"a move comes first":         {reports{moved(9000, 150), boot}, boot},
		"a long move comes first":    {reports{moved(9000, 6000), otherBoot, boot}, boot},
		"the boots change":           {reports{boot, otherBoot, otherBoot}, otherBoot},
		"the longest order":          {reports{longest, boot, boot}, boot},
	} {
		var stored []uint32
		for _, report := range c.reports {
			stored = MergeReadOrder(stored, report)
			if len(stored) > MaxReadOrder { // hosts refuse such an answer of an earlier version
				t.Errorf("%s: %d blocks are stored", name, len(stored))
			}
		}
		if got := StoredReadOrder(stored); !slices.Equal(got, c.want) {
			t.Errorf("%s: the order has %d blocks, want %d", name, len(got), len(c.want))
		}
	}
}
