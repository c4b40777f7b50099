package registry

import "slices"

// A host can't tell a boot from a guest that has moved to the host: both read a new disk. But all boots of an image
// begin with the same boot loader and kernel, and each moved guest reads other files. So a report that differs from the
// stored order is only a rival, until the next report begins in the same way.
//
// The stored list has the order, then its first block again, and then the beginning of the rival. A node of an earlier
// version takes the whole list for the order, which costs a host at most rivalBlocks.
const (
	// rivalBlocks is the number of blocks that identify a rival.
	rivalBlocks = 128
	// An order is replaced at once by a report that is this many times longer.
	muchLonger = 4
)

// MergeReadOrder returns the list to store after a host has reported an order. No block occurs twice in the report.
func MergeReadOrder(stored, report []uint32) []uint32 {
	order := StoredReadOrder(stored)
	rival := stored[min(len(order)+1, len(stored)):]
	beginning := report[:min(len(report), rivalBlocks)]
	switch {
	case len(report) == 0:
		return stored
	case IsSimilarReadOrder(order, report):
		return order
	case len(report) >= muchLonger*len(order), IsSimilarReadOrder(rival, beginning):
		return report[:min(len(report), MaxReadOrder)]
	}
	return slices.Concat(order[:min(len(order), MaxReadOrder-1-rivalBlocks)], order[:1], beginning)
}

// StoredReadOrder returns the order in a result of MergeReadOrder.
func StoredReadOrder(stored []uint32) []uint32 {
	if len(stored) == 0 {
		return nil
	}
	if i := slices.Index(stored[1:], stored[0]); i >= 0 {
		return stored[:1+i]
	}
	return stored
}
