package node

import (
	"context"
	"time"

	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/memlimit"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/sending/delivery"
	"glimpse/registry/base/pause"

	"golang.org/x/time/rate"
)

// fileProblemTime keeps the problem in the status while clients come and go at the limit of open files.
const fileProblemTime = 15 * time.Second

// trackClients returns the tracker for the listeners of the Image API. The other listeners use the files that it spares.
func (n *Node) trackClients() *delivery.Tracker {
	limits := n.config.Limits
	clients := delivery.New(delivery.Config{
		MaxPause: limits.PauseTimeout, MaxKept: limits.MaxPaused, MakeRoom: func() bool { return n.proxy.MakeRoom() },
		MinUnsent: memlimit.MinUnsent(),
	})
	n.inBackground(func(ctx context.Context) {
		warnings := rate.Sometimes{Interval: listen.WarningPeriod}
		for pause.For(ctx, time.Second) == nil {
			if clients.LacksFiles(fileProblemTime) {
				files, most := delivery.FileLimit()
				const text = diagnosis.OpenFilesText
				warnings.Do(func() { n.log.WarnContext(ctx, text, "limit", files, "clients", most) })
			}
		}
	})
	return clients
}
