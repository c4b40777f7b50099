package commands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"

	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

type topCmd struct {
	opsFlags
	checkFlag
	Once bool `help:"Print the status once, without limits for the screen. This is the default if the output is not a terminal."`
	JSON bool `name:"json" help:"Print the status once as JSON."`
}

// reportTimeout limits a request for a report, so that the screen soon shows that a node hangs.
const reportTimeout = 5 * time.Second

// Run shows the status until the user presses q or Ctrl-C.
func (c topCmd) Run(ctx context.Context, in *os.File, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		r, err := n.Report(ctx)
		if err != nil {
			return err
		}
		if c.JSON {
			e := json.NewEncoder(out)
			e.SetIndent("", "  ")
			return cmp.Or(e.Encode(r), c.result(r.Problems))
		}
		file, ok := out.(*os.File)
		if c.Once || c.Check || !ok || !term.IsTerminal(int(file.Fd())) || !term.IsTerminal(int(in.Fd())) || os.Getenv("TERM") == "dumb" {
			_, err := fmt.Fprintln(out, strings.Join(status.Screen{}.Format(r), "\n"))
			return cmp.Or(err, c.result(r.Problems))
		}
		return watchStatus(ctx, n, in, file, r)
	})
}

// watchStatus updates the alternate screen of the terminal. At the end, the previous content returns.
func watchStatus(ctx context.Context, n *opsapi.Client, in, out *os.File, r status.Report) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP, os.Interrupt)
	defer stop()
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return err
	}
	defer func() {
		_ = term.Restore(int(in.Fd()), before)
		fmt.Fprintf(out, "\x1b[?25h\x1b[?1049l")
	}()
	fmt.Fprintf(out, "\x1b[?1049h\x1b[?25l")
	for received, lost := time.Now(), error(nil); ; {
		connection := received.Format(time.TimeOnly) + " (q: quit)"
		if lost != nil {
			connection = "NO CONNECTION since " + received.Format(time.TimeOnly) + ", old values"
		}
		draw := func() error { return drawScreen(out, connection, r, lost != nil) }
		quit, err := waitForKey(ctx, in, time.Duration(r.Refresh)*time.Second, draw)
		if quit || err != nil {
			return err
		}
		asked, cancel := context.WithTimeout(ctx, reportTimeout)
		next, err := n.Report(asked)
		cancel()
		if lost = err; err == nil {
			r, received = next, time.Now()
		}
	}
}

// drawScreen writes the report. Its first line is inverted and also shows the state of the connection.
func drawScreen(out *os.File, connection string, r status.Report, isStale bool) error {
	width, height, err := term.GetSize(int(out.Fd()))
	if err != nil {
		return err
	}
	lines := status.Screen{Width: width, Height: height, ASCII: !hasUTF8(), IsStale: isStale}.Format(r)
	head := text.Trim(connection+"  "+lines[0], width)
	var b strings.Builder
	b.WriteString("\x1b[H\x1b[7m" + text.Pad(head, width, ' ') + "\x1b[0m")
	for i := 1; i < height; i++ {
		b.WriteString("\r\n\x1b[K") // before the text: after a full line, it would remove the last character
		if i < len(lines) {
			b.WriteString(lines[i])
		}
	}
	_, err = out.WriteString(b.String())
	return err
}

func hasUTF8() bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := strings.ToUpper(os.Getenv(name)); v != "" {
			return strings.Contains(v, "UTF-8") || strings.Contains(v, "UTF8")
		}
	}
	return false
}

// waitForKey draws the screen until the next update, because its size may change. It reports whether the user quits.
func waitForKey(ctx context.Context, in *os.File, interval time.Duration, draw func() error) (quit bool, err error) {
	for end := time.Now().Add(interval); ctx.Err() == nil; {
		if err := draw(); err != nil {
			return false, err
		}
		left := time.Until(end)
		if left <= 0 {
			return false, nil
		}
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}, int(min(left, 500*time.Millisecond).Milliseconds())+1)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return false, err
		}
		if ready <= 0 {
			continue
		}
		key := make([]byte, 16)
		k, err := in.Read(key)
		if err != nil || strings.ContainsAny(string(key[:k]), "qQ\x03\x04") { // Ctrl-C and Ctrl-D
			return true, nil
		}
	}
	return true, nil
}
