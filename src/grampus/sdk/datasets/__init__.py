"""Lists, downloads and uploads datasets. See `Client().datasets`."""
