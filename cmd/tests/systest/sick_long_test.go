//go:build long

package systest

import "testing"

// The whole table. -run 'TestEachSickPart/database/^s3_silent' selects cells.
func TestEachSickPartKeepsContract(t *testing.T) {
	runSickCells(t, allSickCells())
}
