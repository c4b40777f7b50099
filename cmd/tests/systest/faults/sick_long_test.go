//go:build long

package faults

import (
	"flag"
	"testing"
)

var sickCellsAtOnce = flag.Int("sick-cells", 10, "TestEachSickPartKeepsContract runs so many cells at the same time")

// See TestSickPartsKeepContract. -run 'EachSickPart/./database/s3_silent' chooses cells.
func TestEachSickPartKeepsContract(t *testing.T) {
	var openStack, others []sickCell
	for _, cell := range allSickCells() {
		if cell.mode == withGlance || cell.part.name == "keystone" {
			openStack = append(openStack, cell)
		} else {
			others = append(others, cell)
		}
	}
	t.Run("others", func(t *testing.T) { runSickCells(t, others, *sickCellsAtOnce) })
	// Beside 30 busy nodes, a healthy Keystone or Glance needs more than the timeout of a node.
	t.Run("openstack", func(t *testing.T) { runSickCells(t, openStack, min(3, *sickCellsAtOnce)) })
}

// See TestSmallFaultsStaySmall. -run 'EachSmallFault/database_s3/object-hangs' chooses cells.
func TestEachSmallFaultStaysSmall(t *testing.T) {
	var openStack, others []smallFaultRow
	for _, row := range smallFaultRows {
		if row.mode == withGlance || row.part == "keystone" {
			openStack = append(openStack, row)
		} else {
			others = append(others, row)
		}
	}
	runSmallFaults(t, others)
	// These rows share the only thread of Keystone, which exceeds the timeout of a node beside other rows.
	for _, row := range openStack {
		t.Run(row.name(), row.run)
	}
}
