//go:build long

package node

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestRowsOfCommandsAndServicesGrowLinearly(t *testing.T) {
	t.Parallel()
	const (
		few, many = 500, 2000 // both have several pages and batches
		others    = 300       // rows that a node reads meanwhile, with a wide margin
	)
	// In a small table, MariaDB reads more rows than it needs, which hides a slow growth. So these have a limit per image too.
	perImage := map[string]int{
		"store list": 9, "db purge --images": 55, "all pages with sort_key=id, as admin": 9, "all pages with sort_key=id, as member": 9,
	}
	small, large := testenv.CountRows(t, testenv.Binary(t), few), testenv.CountRows(t, testenv.Binary(t), many)
	rows := map[string]int{}
	for _, c := range small {
		rows[c.Name] = c.Rows
	}
	for _, c := range large {
		t.Logf("%-40s %7d %7d", c.Name, rows[c.Name], c.Rows)
		if c.Rows > 6*rows[c.Name]+others {
			t.Errorf("%s reads %d rows for %d images, and %d for %d", c.Name, rows[c.Name], few, c.Rows, many)
		}
		if most, ok := perImage[c.Name]; ok && c.Rows > most*many {
			t.Errorf("%s reads %d rows for %d images", c.Name, c.Rows, many)
		}
		if c.Name == "service store-auditor" && c.Rows > others {
			t.Errorf("an audit with nothing due reads %d rows for %d images", c.Rows, many)
		}
	}
	if _, ok := rows["service store-auditor"]; !ok || rows["store list"] < few {
		t.Errorf("the counts are incomplete: %v", small)
	}
}
