package imageapi

import (
	"context"
	"net/http"
	"time"
)

// ReadClock returns the time of the service in whole seconds, or the zero time if the answer has no date.
func (s *Session) ReadClock(ctx context.Context, imageID string) (time.Time, error) {
	q := request{method: "GET", base: s.Endpoint, path: imagePath(imageID)}
	a, err := s.fetch(ctx, q, http.StatusOK, http.StatusNotFound)
	now, _ := http.ParseTime(a.header.Get("Date"))
	return now, err
}
