package example;

import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A site with Spring Boot's defaults: 200 threads share ten database connections. The home page needs none. */
@SpringBootApplication
@RestController
public class Site {
  private final DataSource pool;

  Site(DataSource pool) throws SQLException {
    this.pool = pool;
    pool.getConnection().close(); // the pool starts at its first use, which must not be timed
  }

  public static void main(String[] args) {
    SpringApplication.run(Site.class, args);
  }

  @GetMapping("/")
  String home() {
    return "home";
  }

  @GetMapping("/page")
  String page() throws SQLException, InterruptedException {
    return query(50);
  }

  @GetMapping("/search")
  String search() throws SQLException, InterruptedException {
    return query(2000);
  }

  private String query(int milliseconds) throws SQLException, InterruptedException {
    try (var connection = pool.getConnection()) {
      Thread.sleep(milliseconds);
      return "rows";
    }
  }
}
