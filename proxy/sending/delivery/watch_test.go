package delivery

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func TestPausedClientAndIdleServerLoseNoData(t *testing.T) {
	for _, data := range [][]byte{response, []byte("header")} {
		server, _ := connect(t, newTracker(), false, data)
		testkit.WaitUntil(t, "no bytes are in transit", func() bool {
			var s sample
			Control(server.(*conn), func(fd int) { s = sampleSocket(fd) })
			return s.acknowledged > 0 && !s.inTransit
		})
		Abort(server)
	}
}

func TestLostStartOfFirstMessageIsInTransit(t *testing.T) {
	config := net.ListenConfig{Control: testkit.LoseLargePackets}
	config.SetMultipathTCP(false) // such sockets take no filter
	ln, err := config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	testkit.Must(t, err)
	defer Abort(client)
	server, err := ln.Accept()
	testkit.Must(t, err)
	defer server.Close()
	client.Write(make([]byte, 1448))
	client.Write(make([]byte, 100))
	testkit.WaitUntil(t, "the server misses the first packet", func() (inTransit bool) {
		Control(server.(*net.TCPConn), func(fd int) { inTransit = sampleSocket(fd).inTransit })
		return inTransit
	})
}

func TestOnlyDataWithoutProgressIsLost(t *testing.T) {
	waiting := func(seconds int, acknowledged int64) []sample {
		return slices.Repeat([]sample{{acknowledged: acknowledged, inTransit: true}}, seconds)
	}
	for name, c := range map[string]struct {
		samples []sample // one for each second, until the connection ends
		want    []Result
	}{
		"loss":             {waiting(60, 300), []Result{{300, true}}},
		"impatient client": {waiting(3, 300), []Result{{300, true}}},
		"recovery":         {slices.Concat(waiting(7, 0), waiting(9, watchedBytes)), []Result{{0, true}, {watchedBytes, false}}},
		"slow link":        {slices.Concat(waiting(4, 1), waiting(4, 2), waiting(1, 3)), []Result{{3, false}}},
		"slow store":       {slices.Concat(make([]sample, 60), waiting(1, 0)), []Result{{0, false}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []Result
			w := watch{report: func(r Result) bool { got = append(got, r); return false }}
			for i, s := range c.samples {
				time.Sleep(time.Second)
				w.judge(s, i == len(c.samples)-1)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: %v", name, got)
			}
		})
	}
}
