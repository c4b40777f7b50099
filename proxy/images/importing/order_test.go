package importing

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
)

// slowStore needs a second to begin an object.
type slowStore struct{ backends.Store }

func (s slowStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	time.Sleep(time.Second)
	return s.Store.Create(ctx, key, size)
}

func TestStoresKeepTheOrderOfTheRequest(t *testing.T) {
	for _, order := range []string{"main,second,third", "main,third,second"} {
		synctest.Test(t, func(t *testing.T) {
			s, stores := newSite(t), strings.Split(order, ",")
			n := s.startWith("n1", s.reg, func(b backends.Store) backends.Store {
				if b == backends.Store(s.stores[stores[1]]) {
					return slowStore{b}
				}
				return b
			})
			m := n.stage(data)
			s.wait(n.start(Request{Image: m, Method: GlanceDirect, Stores: stores, MustSucceed: true}).ID)
			var got []string
			for _, l := range s.get(m.ID).Locations {
				got = append(got, l.Metadata["store"])
			}
			if strings.Join(got, ",") != order {
				t.Errorf("the stores are %v, want %s", got, order)
			}
		})
	}
}
