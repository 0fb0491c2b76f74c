// Package handover restarts a broker within its process. sockets.go keeps the listening sockets
// open meanwhile, and request.go has the side of the command that asks for the restart.
package handover
