// Package statusline shows one line of text below the output of a command.
//
// The line must be erased before each write of the command, so the command gets a pseudo-terminal whose input and output this
// package copies. The real terminal still generates the keyboard's signals, so they also reach a script that has started this process.
package statusline

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"
)

const (
	pollInterval = 20 * time.Millisecond
	// maxLastReads ends the copying if a process that has outlived the command keeps writing.
	maxLastReads = 256
)

// Terminal is the pseudo-terminal of a command. Its methods are safe for concurrent use. A nil Terminal shows nothing.
type Terminal struct {
	master, slave *os.File
	original      unix.Termios // of the real terminal
	pid           int
	signals       chan os.Signal
	closing       atomic.Bool
	copied        chan struct{} // closed after the last output

	mu       sync.Mutex
	mode     unix.Termios // what the real terminal was last set to
	active   bool         // this process is in the foreground
	lineMode bool         // the command reads whole lines, unlike an editor or a menu
	screen   screen
	text     string
	erase    string // empty unless the line is on the screen
}

// Attach replaces those streams of cmd that are the terminal. It returns nil unless the process has a terminal to itself. A pipeline,
// a background job and input that was typed ahead all mean that another program may use the terminal.
func Attach(cmd *exec.Cmd) *Terminal {
	in, inErr := os.Stdin.Stat()
	out, outErr := os.Stdout.Stat()
	errOut, errOutErr := os.Stderr.Stat()
	mode, err := unix.IoctlGetTermios(syscall.Stdin, getTermios)
	if inErr != nil || outErr != nil || errOutErr != nil || err != nil || !os.SameFile(in, errOut) ||
		out.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 || mode.Lflag&unix.ICANON == 0 || !inForeground() || readable(syscall.Stdin, 0) {
		return nil
	}
	t := &Terminal{original: *mode, mode: *mode, signals: make(chan os.Signal, 2), copied: make(chan struct{})}
	if t.master, t.slave, err = pty.Open(); err != nil {
		return nil
	}
	_ = unix.IoctlSetTermios(int(t.slave.Fd()), setTermios, mode) // the defaults work too
	t.resize()
	if cmd.Stdin, cmd.Stderr = t.slave, t.slave; os.SameFile(in, out) {
		cmd.Stdout = t.slave
	}
	cmd.SysProcAttr.Setsid, cmd.SysProcAttr.Setctty = true, true
	return t
}

// Start starts the command. Unless it fails, the caller must call Close after the command has exited.
func (t *Terminal) Start(cmd *exec.Cmd) error {
	if t == nil {
		return cmd.Start()
	}
	signal.Notify(t.signals, syscall.SIGWINCH, syscall.SIGTSTP)
	if err := cmd.Start(); err != nil {
		return err
	}
	t.pid = cmd.Process.Pid
	t.update(nil)
	go t.copyInput()
	go t.copyOutput()
	return nil
}

// Show sets the text of the line. An empty text removes the line.
func (t *Terminal) Show(text string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	t.text = text
	t.mu.Unlock()
	t.update(nil)
}

// Signal sends a signal to the command's foreground processes, as the keyboard does.
func (t *Terminal) Signal(sig syscall.Signal) {
	group, err := unix.IoctlGetInt(int(t.master.Fd()), unix.TIOCGPGRP)
	if err != nil || group <= 1 {
		group = t.pid
	}
	_ = syscall.Kill(-group, sig) // they may have exited
}

// Close copies the rest of the output, erases the line and restores the real terminal.
func (t *Terminal) Close() {
	if t == nil {
		return
	}
	t.closing.Store(true)
	<-t.copied
	signal.Stop(t.signals)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.release()
}

// release returns the real terminal to its original state. The caller holds t.mu.
func (t *Terminal) release() {
	if t.active {
		_, _ = os.Stderr.WriteString(t.erase)
		t.setMode(t.original)
	}
	t.erase, t.active = "", false
}

func (t *Terminal) setMode(mode unix.Termios) {
	if mode != t.mode && unix.IoctlSetTermios(syscall.Stdin, setTermios, &mode) == nil {
		t.mode = mode
	}
}

// update writes the command's output, and the line after it.
func (t *Terminal) update(output []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if inner, err := unix.IoctlGetTermios(int(t.master.Fd()), getTermios); err == nil {
		t.lineMode = inner.Lflag&unix.ICANON != 0
		if t.active = inForeground(); t.active {
			t.setMode(passThrough(t.original, inner))
		}
	}
	t.screen.write(output)
	if t.mode.Oflag&unix.OPOST != 0 && t.mode.Oflag&unix.ONLCR != 0 { // both terminals add a carriage return
		output = bytes.ReplaceAll(output, []byte("\r\n"), []byte("\n"))
	}
	var draw string
	if output = append([]byte(t.erase), output...); t.active && t.lineMode {
		draw, t.erase = t.screen.overlay(t.text)
	} else {
		t.erase = ""
	}
	if output = append(output, draw...); len(output) > 0 {
		_, _ = os.Stderr.Write(output) // a terminal that has hung up sends SIGHUP
	}
}

// passThrough returns a mode that leaves editing and echo to the inner terminal. It follows that terminal in the handling of signals
// and newlines, which concern other processes too.
func passThrough(mode unix.Termios, inner *unix.Termios) unix.Termios {
	mode.Iflag &^= unix.ICRNL | unix.INLCR | unix.IGNCR | unix.IXON
	mode.Lflag = mode.Lflag&^(unix.ICANON|unix.ECHO|unix.IEXTEN|unix.ISIG) | inner.Lflag&unix.ISIG
	mode.Oflag = inner.Oflag
	mode.Cc = inner.Cc
	mode.Cc[unix.VMIN], mode.Cc[unix.VTIME] = 1, 0
	return mode
}

func (t *Terminal) copyInput() {
	buf := make([]byte, 4096)
	for !t.closing.Load() {
		if !readable(syscall.Stdin, pollInterval) || t.closing.Load() {
			continue
		}
		if !inForeground() { // the input is the shell's
			<-time.After(pollInterval)
			continue
		}
		n, err := os.Stdin.Read(buf)
		if err != nil {
			return
		}
		_, _ = t.master.Write(buf[:n])
	}
}

func (t *Terminal) copyOutput() {
	defer close(t.copied)
	buf := make([]byte, 32<<10)
	for left := maxLastReads; left > 0; {
		t.handleSignal()
		wait, last := pollInterval, t.closing.Load()
		if last {
			wait, left = 0, left-1
		}
		if readable(int(t.master.Fd()), wait) {
			n, err := t.master.Read(buf)
			if t.update(buf[:n]); err != nil {
				return
			}
		} else if last {
			return
		}
	}
}

func (t *Terminal) handleSignal() {
	select {
	case sig := <-t.signals:
		if sig == syscall.SIGTSTP {
			t.suspend()
		}
		t.resize()
		t.update(nil)
	default:
	}
}

// suspend stops the command and this process until the shell continues it. The command would ignore SIGTSTP, because its parent
// is in another session.
func (t *Terminal) suspend() {
	t.mu.Lock()
	defer t.mu.Unlock()
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	t.Signal(syscall.SIGSTOP)
	t.release()
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	<-continued
	t.Signal(syscall.SIGCONT)
}

func (t *Terminal) resize() {
	if size, err := unix.IoctlGetWinsize(syscall.Stdin, unix.TIOCGWINSZ); err == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.screen.rows, t.screen.columns = int(size.Row), int(size.Col)
		_ = unix.IoctlSetWinsize(int(t.master.Fd()), unix.TIOCSWINSZ, size) // also signals the command
	}
}

func inForeground() bool {
	group, err := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// readable uses select(2), because poll(2) does not support terminals on macOS.
func readable(fd int, wait time.Duration) bool {
	for {
		var set unix.FdSet
		set.Set(fd)
		timeout := unix.NsecToTimeval(wait.Nanoseconds())
		if n, err := unix.Select(fd+1, &set, nil, nil, &timeout); err != unix.EINTR {
			return n > 0
		}
	}
}
