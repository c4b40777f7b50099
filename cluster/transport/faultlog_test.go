package transport_test

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/transport"
)

// The log names a faulty peer and the fault, once for each kind of fault, and contains no
// data from the peer.
func TestLogNamesFaultyPeerAndFault(t *testing.T) {
	const content = "secret-content"
	send := func(frames ...[]byte) func(io.Writer, <-chan struct{}) {
		return func(w io.Writer, _ <-chan struct{}) {
			for _, f := range frames {
				_, _ = w.Write(f)
			}
		}
	}
	for name, c := range map[string]struct {
		answer func(w io.Writer, stop <-chan struct{})
		says   string
	}{
		"noise":          {send([]byte(strings.Repeat(content, 10))), "invalid data"},
		"too much":       {send(opened, piece(0, content)), "invalid data"},
		"too little":     {send(opened, piece(0, content[:5]), emptyFrame(transport.FrameEnd)), "invalid data"},
		"wrong checksum": {send(opened, flipBit(piece(0, content[:10]), 30)), "wrong checksum"},
		"cut":            {send(opened), "connection lost"},
		"slow": {func(w io.Writer, _ <-chan struct{}) {
			for _, b := range append(bytes.Clone(opened), piece(0, content[:10])...) {
				time.Sleep(20 * time.Millisecond)
				if _, err := w.Write([]byte{b}); err != nil {
					return
				}
			}
		}, "slowly"},
		"silent": {func(w io.Writer, stop <-chan struct{}) {
			_, _ = w.Write(opened)
			<-stop
		}, "no answer in time"},
	} {
		t.Run(name, func(t *testing.T) {
			stop := make(chan struct{})
			defer close(stop)
			at := startFaultyPeer(t, func(w io.Writer) { c.answer(w, stop) })
			at.Name = "rack-7"
			log := &testkit.Log{}
			config := transport.ClientConfig{Log: slog.New(slog.NewTextHandler(log, nil))}
			switch name {
			case "slow":
				config.FrameTimeout = 100 * time.Millisecond
			case "silent":
				config.StallTimeout = 100 * time.Millisecond
			}
			p := newClient(t, config)
			for range 3 {
				if got, err := readTenBytes(t, p, at, 0); err == nil {
					t.Fatalf("%q", got)
				}
			}
			all := log.String()
			if strings.Count(all, "\n") != 1 {
				t.Errorf("the log is %s", all)
			}
			for _, want := range []string{"node=" + serverID, "name=rack-7", c.says} {
				if !strings.Contains(all, want) {
					t.Errorf("no %s in %s", want, all)
				}
			}
			if strings.Contains(all, content[:5]) {
				t.Errorf("the log contains data from the peer: %s", all)
			}
		})
	}
}
