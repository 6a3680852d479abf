"""What servers know about each other's clocks and disks."""
