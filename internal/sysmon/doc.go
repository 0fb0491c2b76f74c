// Package sysmon lets a goroutine hold one of the runtime's processors until another needs it.
//
// A held processor keeps the runtime's monitor thread, sysmon, in its 10 ms cycle. In that cycle it
// takes up to 20 ms to hand on the processor of a goroutine that blocks in a system call. With two
// processors, nothing else would run meanwhile. So a call that waits for the disk is enclosed in
// Block and Unblock, which end the hold.
package sysmon
