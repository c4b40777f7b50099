//go:build long

package sim

import (
	"bytes"
	"fmt"
	"time"
)

// sampleLog creates an access log for a simulated month. On each day, a class boots the same
// image in the morning, and other users boot single images. New versions replace older
// images, and some snapshots are read only once. Every night, a sixth of all images is
// copied to another site.
func sampleLog() []byte {
	m := newTraceBuilder("sample", 7)
	draw := zipf(m.Rand, 0.8, 200)
	once := 1_000_000
	for day := range 30 {
		for range 30 {
			m.startRead(draw() + day/3)
			m.interleave(5)
			if m.IntN(8) == 0 {
				once++
				m.startRead(once)
			}
		}
		class := draw() + day/3
		for range 5 {
			m.startRead(class)
			m.interleave(8)
		}
		m.interleave(0)
		for i := range 33 {
			m.startRead((day%6)*33 + i)
			m.interleave(1)
		}
		m.interleave(0)
	}
	var b bytes.Buffer
	fmt.Fprintln(&b, "# Made by sampleLog, not by a real cloud. TIME IMAGE OFFSET LENGTH SIZE")
	at := time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC)
	const extent = 64 << 20
	for _, r := range m.trace.Requests {
		at = at.Add(time.Duration(20+m.IntN(200)) * time.Second)
		fmt.Fprintf(&b, "%s i%d %d %d %d\n", at.Format(time.RFC3339), r.Image, r.From*extent, (r.To-r.From)*extent, m.trace.Sizes[r.Image]*extent)
	}
	return b.Bytes()
}
