"""Django's settings for `restarts`. Connections last, so a restart of the database leaves dead ones behind."""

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
