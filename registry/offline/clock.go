package offline

import (
	"crypto/rand"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// moment is a time by two clocks. Nobody can set the uptime, but a boot resets it.
type moment struct {
	Wall   time.Time
	Boot   string
	Uptime time.Duration
}

var bootID = sync.OnceValue(func() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return rand.Text() // each start counts as a boot
	}
	return string(id)
})

func currentMoment() moment {
	var uptime unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) // fails only for an unknown clock
	return moment{Wall: time.Now().Round(0), Boot: bootID(), Uptime: time.Duration(uptime.Nano())}
}

// confirmation says how old the last comparison with the database was at some moment. The zero value means never.
type confirmation struct {
	Age time.Duration
	At  moment
}

// advance returns the confirmation at a later moment, or the zero value if nobody can tell how much time has passed.
func (c confirmation) advance(now moment) confirmation {
	passed := now.Wall.Sub(c.At.Wall)
	//mutate:false TestNothingExtendsTheGrace
	if now.Boot == c.At.Boot {
		passed = max(passed, now.Uptime-c.At.Uptime)
	}
	//mutate:replace TestNothingExtendsTheGrace || passed < 0 =>
	if !c.exists() || passed < 0 {
		return confirmation{}
	}
	return confirmation{Age: c.Age + passed, At: now}
}

func (c confirmation) exists() bool { return c.At.Boot != "" }
