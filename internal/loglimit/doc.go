// Package loglimit bounds the log lines that clients can cause.
//
// Time is divided into windows. A window admits each distinct event once, up to a number of lines
// in all and a number for each client, so its memory is bounded too. The lock is a leaf.
package loglimit
