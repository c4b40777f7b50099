package cachestore

import (
	"bytes"
	"io"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// pipeClient is a client that receives lent pages late: they stay in a pipe until received is called.
type pipeClient struct {
	in, out *os.File
	parts   [][]byte // nil: the next bytes are in the pipe
	lent    []int    // length of each part in the pipe
}

func (c *pipeClient) Write(b []byte) (int, error) {
	c.parts = append(c.parts, bytes.Clone(b))
	return len(b), nil
}

func (c *pipeClient) SendPages(b []byte) (int, error) {
	v := unix.Iovec{Base: &b[0]}
	v.SetLen(len(b))
	n, err := unix.Vmsplice(int(c.in.Fd()), []unix.Iovec{v}, unix.SPLICE_F_NONBLOCK)
	if err != nil {
		return 0, err
	}
	c.parts, c.lent = append(c.parts, nil), append(c.lent, n)
	return n, nil
}

func (c *pipeClient) received(t *testing.T) (all []byte) {
	for _, p := range c.parts {
		if p == nil {
			p = make([]byte, c.lent[0])
			c.lent = c.lent[1:]
			if _, err := io.ReadFull(c.out, p); err != nil {
				t.Fatal(err)
			}
		}
		all = append(all, p...)
	}
	return all
}

// openLentImage returns a store with an image in memory, and a client that has got a part of the image as
// lent pages.
func openLentImage(t *testing.T, buffers int, data []byte) (*Store, *pipeClient) {
	s := openStore(t, testConfig(buffers), nil)
	l := s.NewLevel("home", &origin{data: data})
	expectRange(t, l, testObject(data), 0, -1, data)
	c := &pipeClient{}
	var err error
	if c.out, c.in, err = os.Pipe(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.in.Close(); c.out.Close() })
	if _, err := unix.FcntlInt(c.in.Fd(), unix.F_SETPIPE_SZ, len(data)-maxQueueBytes); err != nil {
		t.Fatal(err)
	}
	for len(c.lent) == 0 { // the first reader gets a copy, and on a busy machine also a later one
		c.parts = nil
		b, err := l.Open(t.Context(), testObject(data), 0, -1)
		testkit.Must(t, err)
		_, err = b.WriteTo(c)
		b.Close()
		testkit.Must(t, err)
	}
	return s, c
}

func TestLentPagesKeepTheirBytes(t *testing.T) {
	const buffers = 80
	data, other := randomImage(maxQueueBytes+4*64*kib), randomImage(buffers*64*kib)
	s, c := openLentImage(t, buffers, data)

	s.Drop(testObject(data).Key)
	o := testObject(other)
	o.Key = "p:other"
	expectRange(t, s.NewLevel("home", &origin{data: other}), o, 0, -1, other)

	if !bytes.Equal(c.received(t), data) {
		t.Error("the client has received bytes of another image")
	}
}

// The end may stay in the queue of the connection after the response has ended. Then nothing limits the number of
// such connections to maxBorrowers.
func TestEndOfResponseIsCopied(t *testing.T) {
	_, c := openLentImage(t, 80, randomImage(maxQueueBytes+4*64*kib))
	copied := 0
	for _, p := range slices.Backward(c.parts) {
		if p == nil {
			break
		}
		copied += len(p)
	}
	if copied < maxQueueBytes {
		t.Errorf("only the last %d bytes were copied", copied)
	}
}
