package clientwatch

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"

	"golang.org/x/sys/unix"
)

type transfer struct {
	watch          *Watch
	result         history.Result
	readsUsersData bool
}

func (t *transfer) record() { t.watch.Judge(&t.result, t.readsUsersData) }

func watchedTransfer(conn net.Conn, outcome string) transfer {
	w := &Watch{Meter: &meter.Meter{}, Info: func() (info *unix.TCPInfo) {
		if tcp, ok := conn.(*net.TCPConn); ok {
			raw, _ := tcp.SyscallConn()
			raw.Control(func(fd uintptr) { info, _ = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
		}
		return info
	}}
	w.Start()
	return transfer{watch: w, result: history.Result{Outcome: outcome}}
}

func (w *Watch) observe(info unix.TCPInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.observeLocked(&info)
}

func TestOnlyClientThatLeavesAfterSilenceOfServiceIsAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		seconds                             time.Duration // until the node can see that the client has left
		cause                               meter.Cause
		unsent                              uint32
		flows, endsWithData, isUsers, fails bool
	}{
		"timeout":                       {seconds: 3, cause: meter.Store, fails: true},
		"Ctrl-C":                        {seconds: 2, cause: meter.Store},
		"slow store":                    {seconds: 30, cause: meter.Store, flows: true},
		"silent client":                 {seconds: 30, cause: meter.Client},
		"client that does not read":     {seconds: 30, cause: meter.SendRate, unsent: 1},
		"user's server":                 {seconds: 30, cause: meter.Peer, isUsers: true},
		"database before user's server": {seconds: 30, cause: meter.Database, isUsers: true, fails: true},
		"Ctrl-C behind queued data":     {seconds: 5, cause: meter.Store, endsWithData: true},
		"timeout behind queued data":    {seconds: 30, cause: meter.Store, endsWithData: true, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			e, began := watchedTransfer(nil, history.Abandoned), time.Now()
			e.readsUsersData = c.isUsers
			e.watch.Meter.Begin(c.cause)
			for lastData, info := began, (unix.TCPInfo{Notsent_bytes: c.unsent}); time.Since(began) < time.Minute; {
				time.Sleep(clientCheckInterval)
				leaves := time.Since(began) == c.seconds*time.Second
				if leaves {
					lastData, info.State = time.Now(), tcpCloseWait
					info.Bytes_received += 25 // as with TLS
				}
				if c.flows || leaves && c.endsWithData {
					lastData, info.Bytes_received = time.Now(), info.Bytes_received+1000
				}
				info.Last_data_recv = uint32(time.Since(lastData).Milliseconds())
				info.Last_data_sent = uint32(time.Since(began).Milliseconds())
				e.watch.observe(info)
			}
			if e.record(); (e.result.Outcome == history.Failed) != c.fails {
				t.Errorf("%s: got %+v", name, e.result)
			}
		})
	}
}

func TestSilenceCountsUntilClientHasSurelyOutlastedIt(t *testing.T) {
	for name, c := range map[string]struct {
		after unix.TCPInfo
		want  string
	}{
		"reset behind queued data": {unix.TCPInfo{Bytes_received: maxQueuedBytes}, history.Failed},
		"upload has continued":     {unix.TCPInfo{Bytes_received: 2 * maxQueuedBytes}, history.Abandoned},
		"download has continued":   {unix.TCPInfo{Bytes_acked: 500}, history.Abandoned},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := watchedTransfer(nil, history.Abandoned)
			time.Sleep(5 * time.Second)
			e.watch.observe(unix.TCPInfo{Last_data_recv: 5000, Last_data_sent: 5000})
			e.watch.observe(unix.TCPInfo{Bytes_received: c.after.Bytes_received})
			c.after.State = tcpClose
			e.watch.observe(c.after)
			if e.record(); e.result.Outcome != c.want {
				t.Errorf("%s: got %+v", name, e.result)
			}
		})
	}
}

func TestLateAnswerFailsOnlyIfClientHasLeftBeforeIt(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	testkit.Must(t, err)
	conn, err := l.Accept()
	testkit.Must(t, err)
	defer conn.Close()
	answered, missed := watchedTransfer(conn, history.Complete), watchedTransfer(conn, history.Complete)
	for _, w := range []*Watch{answered.watch, missed.watch} {
		testkit.Eventually(t, func() (bool, string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.silence >= clientPatience, w.silence.String()
		})
	}
	answered.watch.BeforeResponse()
	client.Close()
	conn.Read(make([]byte, 1))
	missed.watch.BeforeResponse()
	answered.record()
	if missed.record(); answered.result.Outcome != history.Complete || missed.result.Outcome != history.Failed {
		t.Errorf("answered: %+v, missed: %+v", answered.result, missed.result)
	}
}

func TestRunningDownloadWaitsForNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watchedTransfer(nil, history.Complete).watch
		defer w.End()
		w.Meter.Begin(meter.Client)
		for range 4 {
			time.Sleep(time.Second)
			w.observe(unix.TCPInfo{Busy_time: 100, Rwnd_limited: 25})
		}
		client, network := w.Meter.Waited(meter.Client), w.Meter.Waited(meter.Network)
		if client != time.Second || network != 3*time.Second {
			t.Errorf("client %v, network %v", client, network)
		}
	})
}
