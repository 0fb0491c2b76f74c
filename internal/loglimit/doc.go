// Package loglimit bounds the log lines that clients can cause.
//
// Time is divided into windows. A window admits each distinct event once, up to a total limit and a
// limit per client, which also bound the memory. The lock is a leaf.
package loglimit
