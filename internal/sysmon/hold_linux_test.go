package sysmon

import (
	"runtime"
	"testing"
	"time"
)

func TestHoldOutlastsPreemption(t *testing.T) {
	const d = 25 * time.Millisecond // the runtime preempts after 10 ms
	if start := time.Now(); !Hold(d) || time.Since(start) < d {
		t.Errorf("the hold ended after %v", time.Since(start))
	}
}

func TestBlockEndsAndPreventsAHold(t *testing.T) {
	held := make(chan bool)
	go func() { held <- Hold(time.Minute) }()
	for holders.Load() == 0 {
		runtime.Gosched()
	}
	Block()
	if <-held {
		t.Error("Block did not end the hold")
	}
	Block()
	Unblock()
	if Hold(time.Minute) {
		t.Error("a processor was held while a call was blocked")
	}
	Unblock()
	if !Hold(0) {
		t.Error("no hold after the last Unblock")
	}
}
