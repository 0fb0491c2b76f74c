// Package spelling finds what a mistyped command, flag or setting was meant to be.
package spelling
