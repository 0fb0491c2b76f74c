package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// byHand is the way out of a restart that cannot be checked.
const byHand = `run "sudo oncelog config check" and "sudo systemctl restart oncelog" on this node`

// A unit is what the service would start with.
type unit struct {
	environmentFile // of the unit and all its files together

	shown      bool   // systemd has described it; otherwise only its environment files are known
	active     bool   // the service runs or starts
	command    string // the command line, user and working directory
	dropIns    string // a stamp of the files that change the unit
	stamp      string // changes with the variables, also with those that this user cannot read
	unreadable string // an environment file that this user cannot read
}

func hasSystemd() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

func readUnit() unit { return newUnit(showUnit(), findDropIns()) }

// showUnit returns "" if systemd does not answer. It answers only root where there is no D-Bus.
func showUnit() string {
	if !hasSystemd() {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "systemctl", "show", installedUnit, "--property",
		"LoadState,ActiveState,Environment,EnvironmentFiles,UnsetEnvironment,ExecStart,User,"+
			"WorkingDirectory")
	cmd.Env = []string{} // It must not write to the service's NOTIFY_SOCKET.
	out, err := cmd.Output()
	if err != nil || !strings.Contains(string(out), "LoadState=loaded") {
		return ""
	}
	return string(out)
}

// findDropIns returns the files with which an administrator has changed the unit.
func findDropIns() (names []string) {
	for _, pattern := range []string{
		"/etc/systemd/system/" + installedUnit,
		"/usr/lib/systemd/system/" + installedUnit + ".d/*.conf",
		"/run/systemd/system/" + installedUnit + ".d/*.conf",
		"/etc/systemd/system/" + installedUnit + ".d/*.conf",
	} {
		found, _ := filepath.Glob(pattern) // The pattern is valid.
		names = append(names, found...)
	}
	return names
}

func stampOf(name string) string {
	info, err := os.Stat(name)
	if err != nil {
		return ""
	}
	return fmt.Sprintln(name, info.Size(), info.ModTime().UnixNano())
}

// newUnit takes the output of showUnit and the result of findDropIns.
func newUnit(shown string, dropIns []string) unit {
	u := unit{shown: shown != ""}
	for _, name := range dropIns {
		u.dropIns += stampOf(name)
	}
	var files, unset []string
	for line := range strings.Lines(shown) {
		switch key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "="); key {
		case "ActiveState":
			u.active = value != "inactive" && value != "failed"
		case "Environment":
			u.variables = unitWords(value)
		case "UnsetEnvironment":
			unset = unitWords(value)
		case "EnvironmentFiles":
			name, ignores, _ := strings.Cut(value, " (ignore_errors=")
			if ignores != "no)" {
				name = "-" + name
			}
			files = append(files, name)
		case "ExecStart", "User", "WorkingDirectory":
			value, _, _ = strings.Cut(value, " ; ignore_errors=") // Times and results follow.
			u.command += value + "\n"
		}
	}
	if !u.shown {
		files = namedFiles(dropIns)
	}
	u.stamp = fmt.Sprintf("%q %q\n", u.variables, unset)
	for _, pattern := range files {
		u.addFiles(pattern)
	}
	u.variables = slices.DeleteFunc(u.variables, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(unset, name) || slices.Contains(unset, variable)
	})
	return u
}

// namedFiles returns the environment files of the package's unit with these drop-ins.
func namedFiles(dropIns []string) []string {
	files := []string{"-" + installedEnvironment}
	for _, name := range dropIns {
		data, _ := os.ReadFile(name) // Its stamp shows a change even if it is unreadable.
		for line := range strings.Lines(string(data)) {
			key, value, _ := strings.Cut(line, "=")
			if strings.TrimSpace(key) != "EnvironmentFile" {
				continue
			}
			files = append(files, strings.TrimSpace(value))
			if strings.TrimSpace(value) == "" {
				files = nil
			}
		}
	}
	return files
}

// addFiles applies a value of EnvironmentFile=.
func (u *unit) addFiles(pattern string) {
	pattern, optional := strings.CutPrefix(pattern, "-")
	names, _ := filepath.Glob(pattern) // Without a match, reading it shows why.
	if names == nil {
		names = []string{pattern}
	}
	for _, name := range names {
		u.stamp += stampOf(name)
		data, err := os.ReadFile(name)
		f := parseEnvironment(name, data)
		if errors.Is(err, fs.ErrPermission) {
			u.unreadable = name
		} else if err != nil && !optional {
			f.flaw = fmt.Errorf(`the service needs its EnvironmentFile: %w; create it, or see `+
				`"systemctl cat oncelog"`, err)
		}
		u.variables = append(u.variables, f.variables...)
		u.flaw = cmp.Or(u.flaw, f.flaw)
		u.loss = cmp.Or(u.loss, f.loss)
	}
}

var (
	unitWord = regexp.MustCompile(`"(\\.|[^"\\])*"|\S+`)
	// shellEscapes removes the escapes that Go does not know.
	shellEscapes = strings.NewReplacer(`\\`, `\\`, `\$`, `$`, "\\`", "`")
)

func unitWords(text string) (words []string) {
	for _, word := range unitWord.FindAllString(text, -1) {
		if plain, err := strconv.Unquote(shellEscapes.Replace(word)); err == nil {
			word = plain
		}
		words = append(words, word)
	}
	return words
}

// nextEnvironment returns what becomes of env, which a process got from u, under the unit now.
func (u unit) nextEnvironment(env []string, now unit) ([]string, error) {
	switch {
	case now.loss != nil:
		return nil, now.loss
	case u.shown && !now.shown:
		return nil, errors.New("systemd does not describe the service: try again, or " + byHand)
	case !u.shown && u.dropIns != now.dropIns:
		return nil, errors.New("its systemd unit has changed, and only root can check that: " +
			byHand)
	case u.command != now.command:
		return nil, errors.New("its systemd unit has another command, user or directory: " + byHand)
	case u.stamp == now.stamp:
		return env, nil
	case now.unreadable != "":
		return nil, fmt.Errorf(`its variables have changed, and only root can check %s: run `+
			`"chgrp oncelog" and "chmod 640" on it, or %s`, now.unreadable, byHand)
	}
	kept := slices.DeleteFunc(slices.Clone(env), func(variable string) bool {
		// Any setting may have come from a file that was unreadable at the start.
		return slices.Contains(u.variables, variable) ||
			u.unreadable != "" && strings.HasPrefix(variable, "KAFKA_")
	})
	return slices.Concat(kept, now.variables), nil
}
