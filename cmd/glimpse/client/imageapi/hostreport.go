package imageapi

import (
	"context"
	"net/http"

	"glimpse/proxy/reports/hostreport"
)

type hostReportKey struct{}

// WithHostReport makes HoldImage and ReleaseImage send a report about the disks of this host.
func WithHostReport(ctx context.Context, r hostreport.Report) context.Context {
	return context.WithValue(ctx, hostReportKey{}, r)
}

// holdRequest returns a request for the hold of a host.
func holdRequest(ctx context.Context, method, base, id, host string) request {
	q := request{method: method, base: base, path: holdPath(id, host)}
	if r, ok := HostReportOf(ctx); ok {
		q.header = http.Header{hostreport.Header: {r.String()}}
	}
	return q
}

// HostReportOf returns the report of WithHostReport.
func HostReportOf(ctx context.Context) (r hostreport.Report, ok bool) {
	r, ok = ctx.Value(hostReportKey{}).(hostreport.Report)
	return r, ok
}
