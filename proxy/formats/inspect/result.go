package inspect

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Result describes the content of a stream.
type Result struct {
	// Format is raw, qcow2, qed, vmdk, vhd, vhdx, vdi, luks, iso or gpt (a disk with a partition table of any kind).
	// If several match, it has all names, joined by plus signs.
	Format string
	// VirtualSize is the size of the disk inside in bytes, or -1 if it is unknown.
	VirtualSize int64
	// Problems are the failed safety checks.
	Problems []Problem
	// Ambiguous is true if several formats match.
	Ambiguous bool
}

// Problem is a failed safety check. Both fields are fixed texts: nothing from the file is quoted.
type Problem struct {
	Check  string // named as in OpenStack's format inspector, see doc.go
	Reason string
}

func (p Problem) String() string { return p.Check + ": " + p.Reason }

// detectedFormats are the disk formats that can be recognized in the content.
var detectedFormats = []string{"raw", "qcow2", "qed", "vmdk", "vhd", "vhdx", "vdi", "luks", "iso", "gpt"}

// CheckFormat returns an error if the content does not fit the declared disk_format. Every format may be declared
// raw. Those that can't be recognized (ami, ari, aki, ploop) fit content without any known format.
func (r Result) CheckFormat(declared string) error {
	switch {
	case r.Ambiguous:
		return fmt.Errorf("the content matches more than one format: %s", r.Format)
	case r.Format == declared, declared == "raw", r.Format == "raw" && !slices.Contains(detectedFormats, declared):
		return nil
	}
	return fmt.Errorf("disk_format is %q, but the content is %s", declared, r.Format)
}

// CheckSafety returns an error if a check of the detected format has failed, whatever disk_format is declared: a
// hypervisor may detect the format again. The ignored checks don't count for disks with a partition table.
func (r Result) CheckSafety(ignored []string) error {
	var failed []string
	for _, p := range r.Problems {
		if r.Format != "gpt" || !slices.Contains(ignored, p.Check) {
			failed = append(failed, p.String())
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return errors.New(r.Format + ": " + strings.Join(failed, "; "))
}

// diskBytes multiplies count by unit. It returns -1 if the result is no valid size.
func diskBytes(count, unit uint64) int64 {
	if unit == 0 || count > math.MaxInt64/unit {
		return -1
	}
	return int64(count * unit)
}
