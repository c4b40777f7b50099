package testenv

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLockOfMachineHasOneOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name := fmt.Sprint(t.Name(), os.Getpid())
		unlock := lockMachine(t, name)
		var released atomic.Bool
		time.AfterFunc(time.Second, func() {
			released.Store(true)
			unlock()
		})
		defer lockMachine(t, name)()
		if !released.Load() {
			t.Error("the lock has two owners")
		}
	})
}
