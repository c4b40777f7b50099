package httpread

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// serveUploads answers the uploads on a connection, and counts the headers Expect.
func serveUploads(c net.Conn, sendsContinue bool, expects *int) {
	defer c.Close()
	for b := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(b)
		if err != nil {
			return
		}
		if r.Header.Get("Expect") != "" {
			*expects++
			if sendsContinue {
				_, _ = io.WriteString(c, "HTTP/1.1 100 Continue\r\n\r\n")
			}
		}
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n")
	}
}

func TestUploadsWaitOnceForServerWithoutContinue(t *testing.T) {
	for _, sendsContinue := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			expects := 0
			base := &http.Transport{ExpectContinueTimeout: continueTimeout, DialContext: func(context.Context, string, string) (net.Conn, error) {
				client, server := net.Pipe()
				go serveUploads(server, sendsContinue, &expects)
				return client, nil
			}}
			defer base.CloseIdleConnections()
			c, began := http.Client{Transport: LearnContinue(base)}, time.Now()
			for range 3 {
				r, err := http.NewRequest(http.MethodPut, "http://store/k", strings.NewReader("data"))
				if err != nil {
					t.Fatal(err)
				}
				r.Header.Set("Expect", "100-continue")
				resp, err := c.Do(r)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
			}
			want, wait := 3, time.Duration(0)
			if !sendsContinue {
				want, wait = 1, continueTimeout
			}
			if d := time.Since(began); expects != want || d != wait {
				t.Errorf("sends 100 Continue: %t: %d requests asked for it, in %v", sendsContinue, expects, d)
			}
		})
	}
}
