package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
)

// writeRandom creates a file of random data, which can't be compressed.
func writeRandom(path string, size int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	var key [32]byte
	_, _ = rand.Read(key[:]) // never fails
	if _, err := io.CopyN(f, testkit.RawDisk(key), size); err != nil {
		return errors.Join(err, f.Close())
	}
	return f.Close()
}

// uploadBody sends a file as the body of a PUT request.
func uploadBody(ctx context.Context, to, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, to, f)
	if err != nil {
		return err
	}
	r.ContentLength = st.Size()
	r.Header.Set("Content-Type", "application/octet-stream")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", resp.Status, b)
	}
	return nil
}

// downloadConcurrently downloads with several clients at the same time and checks the length
// of each response.
func downloadConcurrently(ctx context.Context, from string, clients int, size int64) error {
	g, ctx := errgroup.WithContext(ctx)
	for range clients {
		g.Go(func() error { return download(ctx, from, size) })
	}
	return g.Wait()
}

// download downloads a file. The kernel discards the data.
func download(ctx context.Context, from string, size int64) error {
	_, err := fetchBody(ctx, from, "", http.StatusOK, size)
	return err
}

// fetchBody sends a GET request with additional header lines and reads n bytes.
func fetchBody(ctx context.Context, from, header string, status int, n int64) (at bodyTimes, err error) {
	d, err := sendRequest(ctx, from, header)
	if err != nil {
		return at, err
	}
	return d.receive(status, n)
}

// sentRequest is a GET request that waits for its response.
type sentRequest struct {
	conn       *net.TCPConn
	start      time.Time
	stopCancel func() bool // keeps the end of the context from closing conn
}

// sendRequest connects to a server and sends a GET request with additional header lines.
func sendRequest(ctx context.Context, from, header string) (*sentRequest, error) {
	u, err := url.Parse(from)
	if err != nil {
		return nil, err
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, err
	}
	r := &sentRequest{conn: conn.(*net.TCPConn), stopCancel: context.AfterFunc(ctx, func() { conn.Close() })}
	if err = requestTimestamps(r.conn); err == nil {
		r.start = time.Now()
		_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n%sConnection: close\r\n\r\n", u.RequestURI(), u.Host, header)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *sentRequest) close() {
	r.stopCancel()
	r.conn.Close()
}

// receive reads the response, which must have n bytes, and closes the connection.
func (r *sentRequest) receive(status int, n int64) (at bodyTimes, err error) {
	defer r.close()
	in := &timestampReader{conn: r.conn}
	head := bufio.NewReaderSize(in, 4096)
	resp, err := http.ReadResponse(head, nil)
	if err != nil {
		return at, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != status || resp.ContentLength != n {
		return at, fmt.Errorf("%s, %d bytes, want %d", resp.Status, resp.ContentLength, n)
	}
	if _, err := head.Peek(1); err != nil {
		return at, err
	}
	at.first = in.arrival.Sub(r.start)
	got, err := discardBytes(r.conn, n-int64(head.Buffered()))
	if got += int64(head.Buffered()); err == nil && got != n {
		err = fmt.Errorf("the body ended after %d of %d bytes", got, n)
	}
	at.last = time.Since(r.start)
	return at, err
}

// discardBytes receives up to n bytes with MSG_TRUNC, so that the kernel discards them.
func discardBytes(conn *net.TCPConn, n int64) (got int64, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	buf := make([]byte, 1<<20) // never written; only its length matters
	for got < n {
		var k int
		var rerr error
		if err := raw.Read(func(fd uintptr) bool {
			k, _, rerr = unix.Recvfrom(int(fd), buf[:min(int64(len(buf)), n-got)], unix.MSG_TRUNC)
			return rerr != unix.EAGAIN
		}); err != nil {
			return got, err
		}
		if rerr == unix.EINTR {
			continue
		}
		if rerr != nil || k == 0 {
			return got, rerr
		}
		got += int64(k)
	}
	return got, nil
}

func getOK(ctx context.Context, client *http.Client, from string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// cpuSeconds returns the user and system time of the processes, from /proc in steps of 10
// ms.
func cpuSeconds(pids []int) (total float64, err error) {
	for _, pid := range pids {
		b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		if err != nil {
			return 0, err
		}
		f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:]) // the name of the process may contain spaces
		for _, i := range []int{11, 12} {
			n, err := strconv.ParseFloat(string(f[i]), 64)
			if err != nil {
				return 0, err
			}
			total += n / 100
		}
	}
	return total, nil
}

// bodyTimes contains the times of the first and the last byte, measured from the start of
// the request.
type bodyTimes struct{ first, last time.Duration }

// downloadConcurrentlyTLS is downloadConcurrently over TLS. The client must decrypt the
// data, so the kernel can't discard it.
func downloadConcurrentlyTLS(ctx context.Context, from string, clients int, size int64) error {
	g, ctx := errgroup.WithContext(ctx)
	for range clients {
		g.Go(func() error {
			tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableCompression: true}
			defer tr.CloseIdleConnections()
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
			if err != nil {
				return err
			}
			resp, err := tr.RoundTrip(r)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if n, err := io.CopyBuffer(io.Discard, struct{ io.Reader }{resp.Body}, make([]byte, 1<<20)); err != nil || n != size {
				return fmt.Errorf("%s: %d of %d bytes: %w", resp.Status, n, size, err)
			}
			return nil
		})
	}
	return g.Wait()
}
