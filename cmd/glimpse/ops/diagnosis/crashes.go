package diagnosis

import (
	"fmt"
	"time"
)

// A power failure or two are no pattern.
const (
	manyCrashes = 3
	crashWindow = 24 * time.Hour
)

// CrashProblems returns the problem of a node that crashes again and again. The times are those since its last regular stop.
func CrashProblems(crashes []time.Time) []Problem {
	recent := 0
	for _, at := range crashes {
		if time.Since(at).Abs() < crashWindow { // the clock may have been wrong
			recent++
		}
	}
	if recent < manyCrashes {
		return nil
	}
	return []Problem{{
		Kind: NodeCrashes, Cause: fmt.Sprintf("the node has crashed or was killed at least %d times within 24 hours", recent),
		Remedy: "look for a panic in its log (journalctl -u glimpse), and for a lack of memory in that of the kernel (journalctl -k), " +
			"which a smaller cache.memory.size avoids; a regular restart ends this alarm",
	}}
}
