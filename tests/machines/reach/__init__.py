"""Who reaches which app and site, judged from outside."""
