package transport_test

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"glimpse/cluster/transport"
)

func TestSupportReportIsTransferred(t *testing.T) {
	want, failed := bytes.Repeat([]byte("0123456789"), transport.MaxFrameData/4), error(nil)
	s := listen(t, transport.ServerConfig{Local: &fakeCache{}})
	s.Handle(transport.CallSupport, func(context.Context, []byte) ([]byte, error) { return want, failed })
	client := newClient(t, transport.ClientConfig{})
	if got, err := client.Ask(t.Context(), s.at, transport.CallSupport, nil); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes, %v", len(got), len(want), err)
	}
	failed = errors.New("no report")
	if got, err := client.Ask(t.Context(), s.at, transport.CallSupport, nil); err == nil {
		t.Errorf("%d bytes instead of an error", len(got))
	}
}
