-- Frees the names of version 1's tables and indexes.
DROP INDEX user_by_email;
DROP INDEX device_by_user;
DROP INDEX invitation_by_user;
DROP INDEX event_by_time;
ALTER TABLE user RENAME TO old_user;
ALTER TABLE device RENAME TO old_device;
ALTER TABLE news RENAME TO old_news;
ALTER TABLE permit RENAME TO old_permit;
ALTER TABLE invitation RENAME TO old_invitation;
ALTER TABLE session RENAME TO old_session;
ALTER TABLE code RENAME TO old_code;
ALTER TABLE event RENAME TO old_event;
