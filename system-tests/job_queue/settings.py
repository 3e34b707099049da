"""Django's settings for `restarts`. Connections are persistent, so a database restart leaves stale ones behind."""

import os

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["DATABASE_FOLDER"],
        "PORT": 5432,
        "NAME": "postgres",
        "USER": "shop",
        "CONN_MAX_AGE": None,
        "CONN_HEALTH_CHECKS": True,
    }
}
