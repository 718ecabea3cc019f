//go:build !linux

package child

import "syscall"

func killWithParent() *syscall.SysProcAttr { return nil }
