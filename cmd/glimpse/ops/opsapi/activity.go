package opsapi

import (
	"context"
	"net/http"
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/proxy/reports/history"
)

// Paths of the questions about the history of all nodes.
const (
	TransfersPath = "/transfers"
	UsagePath     = "/usage"
)

// usageTime is enough to read the locations of a million images.
const usageTime = 5 * time.Minute

// Transfers searches the histories of all nodes.
func (c *Client) Transfers(ctx context.Context, q history.Query) (t activity.Transfers, err error) {
	err = c.call(ctx, http.MethodPost, TransfersPath, q, &t)
	return t, err
}

// Usage returns the space and the last downloads of the images.
func (c *Client) Usage(ctx context.Context, q activity.UsageQuery) (u activity.Usage, err error) {
	err = c.callWithin(ctx, usageTime, http.MethodPost, UsagePath, q, &u)
	return u, err
}
