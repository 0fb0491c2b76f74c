package main

import (
	"fmt"
	"strings"

	"oncelog/config"
	"oncelog/internal/declare"
	"oncelog/internal/prose"
)

// loadSettings returns what a node of s would have with another file.
func loadSettings(s source, settings string) (*config.Broker, error) {
	s.File = "-"
	s.Stdin = strings.NewReader(settings)
	n, err := s.load(nil)
	if err != nil {
		return nil, err
	}
	return n.Config, nil
}

// checkSettings returns an error if a node of s would refuse to start with other settings.
func checkSettings(s source, settings string) error {
	next, err := loadSettings(s, settings)
	if err != nil {
		return err
	}
	return next.Supported()
}

// checkRetention returns an error if a node of s would keep less with other settings. Settings that
// do not load may be those of another version, so the next pod checks them (podlimits.go).
func checkRetention(s source, settings string) error {
	now, err := s.load(nil)
	if err != nil {
		return nil
	}
	next, err := loadSettings(s, settings)
	if err != nil {
		return nil
	}
	return checkKeepsAsMuch(now.Config, next)
}

// checkEarlier is like checkRetention for a pod of v0.5.0. That pod has none of the variables, and
// of the cluster's settings only the dynamic ones.
func checkEarlier(s source, settings string) error {
	now, err := s.load(nil)
	if err != nil {
		return err
	}
	next, _, err := config.Load(config.LoadOptions{File: "-", Stdin: strings.NewReader(settings)})
	if err != nil {
		return fmt.Errorf("its retention is unknown, which needs acceptDeletionUntil: %w", err)
	}
	return checkKeepsAsMuch(now.Config, next)
}

func checkKeepsAsMuch(now, next *config.Broker) error {
	if keys := declare.KeepingLess(now, next); keys != nil {
		return fmt.Errorf("%s would delete records or offsets, which needs acceptDeletionUntil",
			prose.Abridge(keys))
	}
	return nil
}
